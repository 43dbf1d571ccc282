# A cell of three servers. docs/how-to/deploying.md has the two steps before `kubectl apply`: the image and the secrets.

# For clients: the servers that know a leader.
apiVersion: v1
kind: Service
metadata:
  name: kv-demo-cell
spec:
  selector: {app: kv-demo-cell}
  ports:
    - {name: http, port: 8500}
---
# The servers find each other through this name.
apiVersion: v1
kind: Service
metadata:
  name: kv-demo-cell-members
spec:
  clusterIP: None
  # No server is ready before the cell has a leader, so the name must include servers that are not ready.
  publishNotReadyAddresses: true
  selector: {app: kv-demo-cell}
  ports:
    - {name: gossip, port: 7946}
    - {name: gossip-udp, port: 7946, protocol: UDP}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kv-demo-cell
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: kv-demo-cell}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kv-demo-cell
spec:
  serviceName: kv-demo-cell-members
  replicas: 3
  # A quorum must start together. Upgrades still go one by one.
  podManagementPolicy: Parallel
  # Gives a restarted server time to catch up before the next one stops.
  minReadySeconds: 10
  selector:
    matchLabels: {app: kv-demo-cell}
  template:
    metadata:
      labels: {app: kv-demo-cell}
    spec:
      automountServiceAccountToken: false
      # Service links would be variables that begin with KV_DEMO_, like the server's own.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        # The server may write into its volume.
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          # Two servers on one host would lose the quorum with that host. Allowed, so that small clusters can run this.
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: kv-demo-cell}
      containers:
        - name: server
          image: registry.example.org/kv-demo:0.1.6
          command: [kv-demo, cell]
          args:
            # Only counts while there is no cell: later servers join the cell that runs.
            - --expect=3
            - --join=kv-demo-cell-members
            - --encrypt-key-file=/secrets/keys
            # Clients need it, probes do not.
            - --http-token-file=/secrets/token
            - --require-token
          env:
            # The pod keeps its name when it moves, and gets another address.
            - name: KV_DEMO_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            # Brackets, because it may be an IPv6 address.
            - name: KV_DEMO_BIND
              value: "[$(POD_IP)]:7946"
            - name: KV_DEMO_HTTP
              # All addresses, IPv4 and IPv6: probes ask at that of the pod.
              value: "[::]:8500"
          ports:
            - {name: gossip, containerPort: 7946}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
            - {name: peers, containerPort: 8946}
            - {name: http, containerPort: 8500}
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
          livenessProbe:
            httpGet: {path: /healthz, port: http}
          # A large state takes a while to open.
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 2
            failureThreshold: 60
          resources:
            requests: {cpu: 100m, memory: 128Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secrets, mountPath: /secrets, readOnly: true}
      volumes:
        - name: secrets
          secret: {secretName: kv-demo, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          # Five times the limit of 1 GiB of data, and 1 GiB more: see docs/how-to/deploying.md.
          requests: {storage: 6Gi}
