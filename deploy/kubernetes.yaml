# A cluster of three nodes. docs/how-to/deploying.md has the steps before `kubectl apply`: image, secrets and label.

# For clients: the nodes that have caught up.
apiVersion: v1
kind: Service
metadata:
  name: kv-demo
spec:
  selector: {app: kv-demo}
  ports:
    - {name: http, port: 30500}
---
# Nodes and servers find the nodes through this name.
apiVersion: v1
kind: Service
metadata:
  name: kv-demo-members
spec:
  clusterIP: None
  # A node is ready when it has found others. So they must be found before they are ready.
  publishNotReadyAddresses: true
  selector: {app: kv-demo}
  ports:
    - {name: gossip, port: 7946}
    - {name: gossip-udp, port: 7946, protocol: UDP}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kv-demo
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: kv-demo}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kv-demo
spec:
  serviceName: kv-demo-members
  replicas: 3
  # No node waits for another one to start. Upgrades go one by one all the same.
  podManagementPolicy: Parallel
  # A margin between two restarts. Some versions of Kubernetes ignore it under Parallel, and wait only for readiness.
  minReadySeconds: 10
  selector:
    matchLabels: {app: kv-demo}
  template:
    metadata:
      labels: {app: kv-demo}
    spec:
      # Covers the pause of 5 s before the stop, the --leave-timeout of 25 s in which a node hands over its keys and
      # messages, and the last writes to its disk.
      terminationGracePeriodSeconds: 40
      automountServiceAccountToken: false
      # They would be variables that begin with KV_DEMO_, as those of the node do.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        # The node may write into its volume.
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: kv-demo}
      containers:
        - name: node
          image: registry.example.org/kv-demo:0.3.0
          args:
            # The second name belongs to kubernetes-cell.yaml. A node forwards keys and locks to the servers that it meets.
            - --join=kv-demo-members,kv-demo-cell-members
            - --encrypt-key-file=/secrets/keys
            # Clients need it, probes do not.
            - --http-token-file=/secrets/token
            # A service mesh's sidecar passes the requests of other pods on from loopback. So the token is required
            # there even while an upgrade sets KV_DEMO_INSECURE.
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
            - name: KV_DEMO_HTTP
              # All addresses, IPv4 and IPv6: probes ask at that of the pod.
              value: "[::]:30500"
          ports:
            - {name: gossip, containerPort: 7946}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
            - {name: http, containerPort: 30500}
          lifecycle:
            # Services stop sending clients to a pod only some time after its deletion, so the node serves on for a moment.
            # The image has no shell. This action needs Kubernetes 1.30.
            preStop: {sleep: {seconds: 5}}
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
          livenessProbe:
            httpGet: {path: /healthz, port: http}
          # A large store takes a while to open.
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 2
            failureThreshold: 60
          resources:
            # Tombstones take up to 200 MiB of this, even in a store with few keys. Add the size of your keys.
            requests: {cpu: 50m, memory: 256Mi}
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
          requests: {storage: 4Gi}
