# Restores the log of kubernetes-autoscaled.yaml, and serves it until the Deployment's pods have copied it.
# Follow the steps in docs/containers.md, which begin with stopping all old pods.

# A Job or a Deployment could replace this pod, and restore the log a second time.
apiVersion: v1
kind: Pod
metadata:
  name: oncelog-restore
  # The Services lead to this pod, but the Deployment, its autoscaler and its budget don't count it.
  labels: {app.kubernetes.io/name: oncelog, app.kubernetes.io/component: restore}
spec:
  restartPolicy: Never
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
  initContainers:
    - name: restore
      image: &image registry.example/oncelog:0.14.0 # the same as the nodes'
      args: [backup, restore, "--from=$(ONCELOG_BACKUP_TO)", --name, oncelog-restore, --data-dir, /data]
      envFrom:
        - secretRef: {name: oncelog-bucket}
      env:
        - {name: GOMEMLIMIT, value: 600MiB}
      resources:
        requests: {cpu: 500m, memory: 1500Mi}
        limits: {memory: 1500Mi}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /data}
  # This is the Deployment's container, without ONCELOG_BOOTSTRAP_EXPECT.
  containers:
    - name: oncelog
      image: *image
      args: [serve]
      envFrom:
        - secretRef: {name: oncelog-bucket}
      env:
        - name: ONCELOG_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - name: ONCELOG_ADVERTISE_HOST
          valueFrom: {fieldRef: {fieldPath: status.podIP}}
        - {name: ONCELOG_JOIN, value: "oncelog-nodes:7946"}
        - {name: ONCELOG_MAX_VOTERS, value: "5"}
        - name: ZONE
          valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
        - {name: ONCELOG_FAILURE_ZONE, value: "zone-$(ZONE)"}
        - {name: ONCELOG_CLUSTER_SECRET_FILE, value: /etc/oncelog/cluster.secret}
        - name: NAMESPACE
          valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
        - name: ONCELOG_API_NAMES
          value: "oncelog,oncelog.$(NAMESPACE),oncelog.$(NAMESPACE).svc,oncelog.$(NAMESPACE).svc.cluster.local"
        - {name: GOMEMLIMIT, value: 600MiB}
      ports:
        - {name: https, containerPort: 8080}
      resources:
        requests: {cpu: 500m, memory: 1500Mi}
        limits: {memory: 1500Mi}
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
        preStop: {sleep: {seconds: 5}}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /data}
        - {name: secret, mountPath: /etc/oncelog, readOnly: true}
  volumes:
    - name: data
      ephemeral:
        volumeClaimTemplate:
          spec:
            accessModes: [ReadWriteOnce]
            resources:
              requests: {storage: 20Gi}
    - name: secret
      secret: {secretName: oncelog, defaultMode: 0440}
