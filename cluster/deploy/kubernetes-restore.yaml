# Restores a backup into the first node's volume, before the nodes of kubernetes.yaml start: see docs/containers.md.
# Afterwards, run "kubectl delete job oncelog-restore". "kubectl delete -f" would delete the restored events, too.

# The StatefulSet uses a claim with this name for its first pod, instead of creating one.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-oncelog-0
  labels: {app.kubernetes.io/name: oncelog}
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 20Gi}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: oncelog-restore
  labels: {app.kubernetes.io/name: oncelog-restore}
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {app.kubernetes.io/name: oncelog-restore}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: restore
          image: registry.example/oncelog:0.14.0 # the same as the nodes'
          # For a backup file, replace the third argument with /backups/NAME.backup, or with "-" for "kubectl attach".
          args: [backup, restore, "--from=$(ONCELOG_BACKUP_TO)", --name, oncelog-0, --data-dir, /data]
          stdin: true
          stdinOnce: true
          # ONCELOG_BACKUP_TO and the bucket's keys: see docs/containers.md.
          envFrom:
            - secretRef: {name: oncelog-bucket, optional: true}
          env:
            # Outside of this heap, the key cache takes up to a quarter of the limit below, which is enough for
            # 200 million events. The other caches take up to 310 MiB.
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
            - {name: backups, mountPath: /backups, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: data-oncelog-0}
        # For a nightly backup, replace emptyDir with: persistentVolumeClaim: {claimName: oncelog-backups}
        - name: backups
          emptyDir: {}
        # A backup from standard input is verified here.
        - name: tmp
          emptyDir: {}
