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
  # A restore that was interrupted needs a new volume.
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
          image: registry.example/oncelog:0.5.0 # the same as the nodes'
          # Name your backup here, or write "-" to send one with "kubectl attach".
          args: [backup, restore, /backups/NAME.backup, --name, oncelog-0, --data-dir, /data]
          stdin: true
          stdinOnce: true
          env:
            # Nine tenths of the memory limit below.
            - {name: GOMEMLIMIT, value: 900MiB}
          resources:
            requests: {cpu: 500m, memory: 512Mi}
            limits: {memory: 1000Mi}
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
        - name: backups
          persistentVolumeClaim: {claimName: oncelog-backups}
        # A backup from standard input is verified here.
        - name: tmp
          emptyDir: {}
