# Three brokers, for Kubernetes 1.28 or later. Set both images first. See broker/docs/kubernetes.md.
#
#   kubectl create secret generic corelog --from-literal=cluster-secret="$(head -c 24 /dev/urandom | base64)"
#   kubectl apply --filename tools/packaging/kubernetes.yaml

# Where clients bootstrap: any broker that is ready.
apiVersion: v1
kind: Service
metadata:
  name: corelog
spec:
  selector:
    app.kubernetes.io/name: corelog
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    - {name: native, port: 9190, targetPort: native}
---
# A name for each pod.
apiVersion: v1
kind: Service
metadata:
  name: corelog-nodes
spec:
  clusterIP: None
  # A pod becomes ready only after the others have reached it by its name.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: corelog
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    - {name: native, port: 9190, targetPort: native}
    - {name: http, port: 9191, targetPort: http}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: corelog
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: corelog
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: corelog
spec:
  serviceName: corelog-nodes
  replicas: 3
  # No pod is ready alone.
  podManagementPolicy: Parallel
  # RollingUpdate would stop a pod while another is unready. corelog-rollout replaces the pods instead.
  updateStrategy:
    type: OnDelete
    rollingUpdate: null
  # DNS caches learn a pod's new address before the next pod stops.
  minReadySeconds: 30
  selector:
    matchLabels:
      app.kubernetes.io/name: corelog
  template:
    metadata:
      labels:
        app.kubernetes.io/name: corelog
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # A stopping broker transfers its leaderships, and writes out what is in memory.
      terminationGracePeriodSeconds: 300
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: corelog
      securityContext:
        runAsNonRoot: true
        fsGroup: 999
        fsGroupChangePolicy: OnRootMismatch
        # RuntimeDefault forbids io_uring, so the brokers use epoll. seccomp.json allows it.
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: broker
          image: corelog:0.1.6
          env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: DOMAIN
              value: corelog-nodes.$(POD_NAMESPACE).svc.cluster.local
            - name: CORELOG_BROKER_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            # One entry for each of `replicas`. Clients are given these hosts too.
            - name: CORELOG_CLUSTER_NODES
              value: >-
                0@corelog-0.$(DOMAIN):9190,
                1@corelog-1.$(DOMAIN):9190,
                2@corelog-2.$(DOMAIN):9190
            - name: CORELOG_CLUSTER_SECRET
              valueFrom:
                secretKeyRef:
                  name: corelog
                  key: cluster-secret
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: native, containerPort: 9190}
            - {name: http, containerPort: 9191}
          # Passes once the broker's replicas are in sync.
          readinessProbe:
            httpGet: {path: /ready, port: http}
            periodSeconds: 2
            timeoutSeconds: 5
          # Passes during recovery and without a quorum, so no startup probe is needed.
          livenessProbe:
            httpGet: {path: /live, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # The broker fits its shards and buffers to the limits.
          resources:
            limits: {cpu: "2", memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /var/lib/corelog}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
---
# Evicts each outdated pod, only while all others are ready.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: corelog-rollout
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: corelog-rollout
  template:
    metadata:
      labels:
        app.kubernetes.io/name: corelog-rollout
    spec:
      serviceAccountName: corelog-rollout
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: rollout
          image: corelog:0.1.6
          command: [corelog-rollout, corelog]
          resources:
            requests: {cpu: 20m}
            limits: {memory: 64Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: corelog-rollout
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: corelog-rollout
rules:
  - {apiGroups: [apps], resources: [statefulsets], verbs: [get], resourceNames: [corelog]}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
    # One entry for each of `replicas`.
    resourceNames: [corelog-0, corelog-1, corelog-2]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: corelog-rollout
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: corelog-rollout}
subjects:
  - {kind: ServiceAccount, name: corelog-rollout}
