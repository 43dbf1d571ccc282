# A cell of three servers. docs/how-to/deploying.md has the steps before `kubectl apply`: image, secrets and label.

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
# Servers and nodes find the servers through this name.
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
    # Servers dial each other's pods for Raft, and nodes dial the servers' pods for HTTP.
    - {name: peers, port: 8946}
    - {name: http, port: 8500}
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
  # Remove a server from the cell before you lower this number: see docs/how-to/deploying.md.
  replicas: 3
  # A quorum must start together. Upgrades still go one by one.
  podManagementPolicy: Parallel
  # A margin between two restarts. Some versions of Kubernetes ignore it under Parallel, and wait only for readiness.
  minReadySeconds: 10
  selector:
    matchLabels: {app: kv-demo-cell}
  template:
    metadata:
      labels: {app: kv-demo-cell}
    spec:
      # Covers the pause of 5 s before the stop, and 30 s in which a server hands over its leadership and leaves.
      terminationGracePeriodSeconds: 40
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
          image: registry.example.org/kv-demo:0.3.0
          command: [kv-demo, cell]
          args:
            # Only counts while there is no cell: later servers join the cell that runs.
            - --expect=3
            # The second name belongs to kubernetes.yaml. Servers that all return at new addresses meet the nodes there.
            - --join=kv-demo-cell-members,kv-demo-members
            - --encrypt-key-file=/secrets/keys
            # Clients need it, probes do not.
            - --http-token-file=/secrets/token
            - --require-token
          env:
            # Commands that are run by `kubectl exec` read the token here.
            - name: KV_DEMO_HTTP_TOKEN
              valueFrom: {secretKeyRef: {name: kv-demo, key: token}}
            # The cluster's label, which nodes and servers share. Without the ConfigMap, the cluster has no label. A running
            # cluster needs the other two keys while it gets a label: see docs/how-to/deploying.md.
            - name: KV_DEMO_LABEL
              valueFrom: {configMapKeyRef: {name: kv-demo, key: label, optional: true}}
            - name: KV_DEMO_LABEL_INCOMING
              valueFrom: {configMapKeyRef: {name: kv-demo, key: label-incoming, optional: true}}
            - name: KV_DEMO_LABEL_OUTGOING
              valueFrom: {configMapKeyRef: {name: kv-demo, key: label-outgoing, optional: true}}
            # The pod keeps its name when it moves, and gets another address.
            - name: KV_DEMO_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            # Brackets, because it may be an IPv6 address.
            - name: KV_DEMO_BIND
              value: "[$(POD_IP)]:7946"
            # The port for Raft. By default, a server may take another port than the one that is declared below.
            - name: KV_DEMO_PEERS
              value: "[$(POD_IP)]:8946"
            - name: KV_DEMO_HTTP
              # All addresses, IPv4 and IPv6: probes ask at that of the pod.
              value: "[::]:8500"
          ports:
            - {name: gossip, containerPort: 7946}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
            - {name: peers, containerPort: 8946}
            - {name: http, containerPort: 8500}
          lifecycle:
            # Services stop sending clients to a pod only some time after its deletion, so the server serves on for a moment.
            # The image has no shell. This action needs Kubernetes 1.30.
            preStop: {sleep: {seconds: 5}}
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
