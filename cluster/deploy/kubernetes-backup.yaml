# Nightly backups of the nodes in kubernetes.yaml. To turn them on, set the image below, and run:
#
#   kubectl apply -f kubernetes-backup.yaml
#   kubectl create job first-backup --from cronjob/oncelog-backup
#
# To copy them elsewhere, use the image of Dockerfile.rclone, and add --copy-to to args: see docs/backup.md#save-a-backup. Also set
# backoffLimit to 0, because each retry saves a backup.
#
# To turn them off, run "kubectl delete cronjob oncelog-backup". "kubectl delete -f" would delete the backups, too.

# The label differs from the nodes' label. Otherwise, the services would send clients to a backup's pod, and the
# command that deletes the nodes' volumes would delete this one.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: oncelog-backups
  labels: {app.kubernetes.io/name: oncelog-backup}
spec:
  accessModes: [ReadWriteOnce]
  resources:
    # Eight times a node's volume: seven backups, and the new one before the oldest is removed.
    requests: {storage: 160Gi}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: oncelog-backup
  labels: {app.kubernetes.io/name: oncelog-backup}
spec:
  schedule: "0 4 * * *"
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      # 20 hours, because no backup starts while the last one is running.
      activeDeadlineSeconds: 72000
      template:
        metadata:
          labels: {app.kubernetes.io/name: oncelog-backup}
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
            - name: backup
              image: registry.example/oncelog:0.14.0 # the same as the nodes'
              args: [backup, nightly, --dir, /backups, --keep, "7", --timeout, 5m]
              env:
                # Not the service oncelog: each node must hear the outcome, and nodes with full disks aren't in it.
                - name: ONCELOG_TARGETS
                  value: "https://oncelog-0.oncelog-nodes:8080,https://oncelog-1.oncelog-nodes:8080,https://oncelog-2.oncelog-nodes:8080"
                - {name: ONCELOG_CLUSTER_SECRET_FILE, value: /etc/oncelog/cluster.secret}
                # Nine tenths of the memory limit below.
                - {name: GOMEMLIMIT, value: 900MiB}
              resources:
                requests: {cpu: 100m, memory: 1000Mi}
                limits: {memory: 1000Mi}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: backups, mountPath: /backups}
                - {name: secret, mountPath: /etc/oncelog, readOnly: true}
          volumes:
            - name: backups
              persistentVolumeClaim: {claimName: oncelog-backups}
            - name: secret
              secret: {secretName: oncelog, defaultMode: 0440}
