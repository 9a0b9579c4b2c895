# Three nodes in Kubernetes, with doors at https://margay-etcd:2379. All ports need a certificate, except for health
# probes. Push the image to your registry, and name it below. Then run these commands once, with your namespace:
#
#   margay certs init certs --cluster margay
#   margay certs node certs node --hosts '*.margay.default.svc,margay-etcd,margay-etcd.default.svc'
#   margay certs client certs root
#   kubectl create secret generic margay-tls --from-file certs/ca.crt,certs/node.crt,certs/node.key
#   kubectl create configmap margay-founding --from-literal until=$(date -u -d '1 hour' +%FT%TZ)
#   kubectl apply -f statefulset.yaml
#
# After the time in that ConfigMap, a node refuses an empty volume. So lost volumes never turn into an empty store.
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
          image: localhost/margay:0.2.0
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
            - {name: MARGAY_HTTP_TLS, value: open-probes}
            - {name: MARGAY_ETCD_LISTEN, value: "[::]:2379"}
            - {name: MARGAY_SECURITY_CA, value: /tls/ca.crt}
            - {name: MARGAY_SECURITY_CERT, value: /tls/node.crt}
            - {name: MARGAY_SECURITY_KEY, value: /tls/node.key}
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
            - {name: tls, mountPath: /tls, readOnly: true}
      volumes:
        - name: tls
          secret: {secretName: margay-tls, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 16Gi}
