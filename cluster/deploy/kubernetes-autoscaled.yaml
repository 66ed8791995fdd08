# Three to nine nodes whose volumes go with their pods, on Kubernetes 1.30 or later. docs/containers.md explains how to
# install and restore them. This file is an alternative to kubernetes.yaml, so don't apply both in one namespace.

# Under this name, the nodes find each other before they are ready. It must lead to all pods, because new ones
# would found a second cluster if it hid the old ones.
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
    matchLabels: {app.kubernetes.io/name: oncelog, app.kubernetes.io/component: replica}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: oncelog
  labels: {app.kubernetes.io/name: oncelog}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: oncelog}
  # A new cluster needs exactly ONCELOG_BOOTSTRAP_EXPECT pods. Once it exists, you can raise this. Never go below 3.
  minReplicas: 3
  maxReplicas: 9
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: 80}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: oncelog
  labels: {app.kubernetes.io/name: oncelog}
spec:
  # The autoscaler sets replicas. An old pod only stops once a new one has all events.
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/name: oncelog, app.kubernetes.io/component: replica}
  template:
    metadata:
      labels: {app.kubernetes.io/name: oncelog, app.kubernetes.io/component: replica}
    spec:
      # A node stores what it has accepted, backs it up, and hands over its vote. That takes up to 30 s, after preStop.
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
          nodeTaintsPolicy: Honor
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels: {app.kubernetes.io/name: oncelog, app.kubernetes.io/component: replica}
        # Remove this constraint if your machines have no zones.
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels: {app.kubernetes.io/name: oncelog, app.kubernetes.io/component: replica}
      containers:
        - name: oncelog
          image: registry.example/oncelog:0.14.0 # yours
          args: [serve]
          # ONCELOG_BACKUP_TO and the bucket's keys. They are required, because no volume outlives its pod.
          envFrom:
            - secretRef: {name: oncelog-bucket}
          env:
            - name: ONCELOG_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: ONCELOG_ADVERTISE_HOST
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: ONCELOG_JOIN, value: "oncelog-nodes:7946"}
            - {name: ONCELOG_BOOTSTRAP_EXPECT, value: "3"}
            - {name: ONCELOG_MAX_VOTERS, value: "5"}
            # Kubernetes gives pods this label from 1.35 on. Without it, all nodes are in the zone "zone-".
            - name: ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - {name: ONCELOG_FAILURE_ZONE, value: "zone-$(ZONE)"}
            - {name: ONCELOG_CLUSTER_SECRET_FILE, value: /etc/oncelog/cluster.secret}
            # The names that clients use. They are in the certificate of the API.
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: ONCELOG_API_NAMES
              value: "oncelog,oncelog.$(NAMESPACE),oncelog.$(NAMESPACE).svc,oncelog.$(NAMESPACE).svc.cluster.local"
            # Outside of this heap, the key cache takes up to a quarter of the limit below, which is enough for
            # 200 million events. The other caches take up to 310 MiB.
            - {name: GOMEMLIMIT, value: 600MiB}
          ports:
            - {name: https, containerPort: 8080}
          resources:
            requests: {cpu: 500m, memory: 1500Mi}
            # There is no CPU limit, because a leader that is throttled for a moment loses its leadership.
            limits: {memory: 1500Mi}
          # /livez responds even without a majority, when a restart wouldn't help.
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
            # The Service needs this long to stop sending new clients here.
            preStop: {sleep: {seconds: 5}}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secret, mountPath: /etc/oncelog, readOnly: true}
      volumes:
        # Not an emptyDir: all nodes fill their disks together, and Kubernetes would evict them all.
        - name: data
          ephemeral:
            volumeClaimTemplate:
              spec:
                accessModes: [ReadWriteOnce]
                resources:
                  requests: {storage: 20Gi}
        - name: secret
          secret: {secretName: oncelog, defaultMode: 0440}
