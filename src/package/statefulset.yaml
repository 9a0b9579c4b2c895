# Three nodes in Kubernetes, with doors at margay-etcd:2379. They have no TLS: whoever reaches the pods can do
# everything. Push the image to your registry, and name it below.
#
#   kubectl create configmap margay-founding --from-literal until=$(date -u -d '1 hour' +%FT%TZ)     # once
#   kubectl apply -f statefulset.yaml
#
# After that time, a node refuses an empty volume. So lost volumes never turn into an empty store.
apiVersion: v1
kind: Service
metadata:
  name: margay
spec:
  clusterIP: None
  # Nodes must find each other before any is ready.
  publishNotReadyAddresses: true
  selector: {app: margay}
  ports:
    - {name: nodes, port: 7400}
---
apiVersion: v1
kind: Service
metadata:
  name: margay-etcd
spec:
  selector: {app: margay}
  ports:
    - {name: etcd, port: 2379}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: margay
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: margay}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: margay
spec:
  serviceName: margay
  replicas: 3
  # The founding needs all three.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: margay}
  template:
    metadata:
      labels: {app: margay}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: margay}
      containers:
        - name: margay
          image: localhost/margay:0.1.3
          env:
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - {name: MARGAY_CLUSTER_NAME, value: margay}
            - name: MARGAY_CLUSTER_NODES
              value: margay-0.margay.$(NAMESPACE).svc,margay-1.margay.$(NAMESPACE).svc,margay-2.margay.$(NAMESPACE).svc
            - name: MARGAY_CLUSTER_FOUND_UNTIL
              valueFrom:
                configMapKeyRef: {name: margay-founding, key: until, optional: true}
            # A volume keeps its number of shards, on whichever host it lands.
            - {name: MARGAY_SHARDS_CORES, value: "anywhere:1"}
            - {name: MARGAY_HTTP_LISTEN, value: "[::]:7480"}
            - {name: MARGAY_ETCD_LISTEN, value: "[::]:2379"}
            - {name: MARGAY_ETCD_OPTIONS, value: --insecure}
          ports:
            - {name: nodes, containerPort: 7400}
            - {name: http, containerPort: 7480}
            - {name: etcd, containerPort: 2379}
          livenessProbe:
            httpGet: {path: /livez, port: http}
            failureThreshold: 6
          # The door is ready when its replica has caught up, so an update keeps the quorum.
          readinessProbe:
            httpGet: {path: /readyz, port: etcd}
            periodSeconds: 2
          resources:
            requests: {cpu: "1", memory: 4Gi}
            limits: {memory: 4Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 16Gi}
