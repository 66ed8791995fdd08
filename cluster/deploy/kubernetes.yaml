# Three nodes on Kubernetes 1.30 or later. docs/containers.md says how to install, watch, upgrade, grow and remove them.

# Under this name, the nodes find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: oncelog-nodes
  labels: {app.kubernetes.io/name: oncelog}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: oncelog}
  ports:
    - {name: https, port: 8080}
---
# Clients use https://oncelog:8080, which leads to the nodes that are ready.
apiVersion: v1
kind: Service
metadata:
  name: oncelog
  labels: {app.kubernetes.io/name: oncelog}
spec:
  selector: {app.kubernetes.io/name: oncelog}
  ports:
    - {name: https, port: 8080}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: oncelog
  labels: {app.kubernetes.io/name: oncelog}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: oncelog}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: oncelog
  labels: {app.kubernetes.io/name: oncelog}
spec:
  serviceName: oncelog-nodes
  replicas: 3
  # A new cluster begins when all three have found each other.
  podManagementPolicy: Parallel
  # Before the next node is replaced, clients have heard that this one is back.
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/name: oncelog}
  template:
    metadata:
      labels: {app.kubernetes.io/name: oncelog}
    spec:
      # A node stores what it has answered with 202, backs it up, and hands over. That takes up to 30 s, after preStop.
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {app.kubernetes.io/name: oncelog}
      containers:
        - name: oncelog
          image: registry.example/oncelog:0.14.0 # yours
          args: [serve]
          # ONCELOG_BACKUP_TO and the bucket's keys: see docs/containers.md.
          envFrom:
            - secretRef: {name: oncelog-bucket, optional: true}
          env:
            - name: ONCELOG_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # Not the pod's name, which DNS may not know yet. The others learn a new address from the node itself.
            - name: ONCELOG_ADVERTISE_HOST
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: ONCELOG_JOIN, value: "oncelog-nodes:7946"}
            - {name: ONCELOG_BOOTSTRAP_EXPECT, value: "3"}
            - {name: ONCELOG_CLUSTER_SECRET_FILE, value: /etc/oncelog/cluster.secret}
            # The names that clients use. They are in the certificate of the API.
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: ONCELOG_API_NAMES
              value: "oncelog,oncelog.$(NAMESPACE),oncelog.$(NAMESPACE).svc,oncelog.$(NAMESPACE).svc.cluster.local,$(ONCELOG_NAME).oncelog-nodes,$(ONCELOG_NAME).oncelog-nodes.$(NAMESPACE).svc"
            # Outside of this heap, the key cache takes up to a quarter of the limit below, which is enough for
            # 200 million events. The other caches take up to 310 MiB.
            - {name: GOMEMLIMIT, value: 600MiB}
          ports:
            - {name: https, containerPort: 8080}
          resources:
            requests: {cpu: 500m, memory: 1500Mi}
            # No limit for the processor: a node that is halted for a moment loses its leadership.
            limits: {memory: 1500Mi}
          # /livez answers while the program works, also without a majority. Then a restart would not help.
          startupProbe:
            httpGet: {path: /livez, port: https, scheme: HTTPS}
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: https, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: https, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 5
          lifecycle:
            # Until then, no machine sends new clients here any more.
            preStop: {sleep: {seconds: 5}}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secret, mountPath: /etc/oncelog, readOnly: true}
      volumes:
        - name: secret
          secret: {secretName: oncelog, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
