# The alerts for backups and exports take hours or days to fire. Each sample is an hour, and the first backup ends at 0.
rule_files: [alerts.yaml]
evaluation_interval: 1h
tests:
  - name: nobody has turned backups on
    interval: 1h
    input_series:
      - { series: 'oncelog_raft_has_leader{job="o",instance="n1"}', values: '1x48' }
    alert_rule_test:
      - { eval_time: 48h, alertname: OncelogBackupFailed }
      - { eval_time: 48h, alertname: OncelogBackupMissing }
  - name: no report ever arrives in the cluster o, and one arrives in p and in q
    interval: 1h
    input_series:
      - { series: 'oncelog_raft_has_leader{job="o",instance="n1"}', values: '1x28' }
      - { series: 'oncelog_raft_has_leader{job="p",instance="n1"}', values: '1x28' }
      - { series: 'oncelog_raft_has_leader{job="q",instance="n1"}', values: '1x28' }
      - { series: 'oncelog_backup_last_success_timestamp_seconds{job="p",instance="n2"}', values: '_x20 72000 stale' }
      - { series: 'oncelog_backup_last_failure_timestamp_seconds{job="q",instance="n1"}', values: '_x20 72000x8' }
    alert_rule_test:
      - { eval_time: 26h, alertname: OncelogBackupNeverReported }
      - eval_time: 28h
        alertname: OncelogBackupNeverReported
        exp_alerts:
          - exp_labels: { severity: ticket, job: o }
            exp_annotations:
              summary: No node has heard of a nightly backup
              do: Turn the timer or the CronJob on. If it's on, its log shows why it can't reach the nodes.
              runbook: backup.md#nightly-backups
  - name: n2 misses the second report, and then n1, which has it, is down
    interval: 1h
    input_series:
      - { series: 'oncelog_backup_last_success_timestamp_seconds{job="o",instance="n1"}', values: '0x24 90000x2 stale' }
      - { series: 'oncelog_backup_last_success_timestamp_seconds{job="o",instance="n2"}', values: '0x48' }
    alert_rule_test:
      - { eval_time: 24h, alertname: OncelogBackupMissing }
      - { eval_time: 48h, alertname: OncelogBackupMissing }
      - { eval_time: 48h, alertname: OncelogBackupFailed }
  - name: the second backup fails, the only node that knows is lost, and the third backup is reported to another
    interval: 1h
    input_series:
      - { series: 'oncelog_backup_last_success_timestamp_seconds{job="o",instance="n1"}', values: '0x26 stale' }
      - { series: 'oncelog_backup_last_failure_timestamp_seconds{job="o",instance="n1"}', values: '_x24 86400x2 stale' }
      - { series: 'oncelog_backup_last_success_timestamp_seconds{job="o",instance="n2"}', values: '_x48 172800x2' }
      # The backups of another cluster change nothing.
      - { series: 'oncelog_backup_last_success_timestamp_seconds{job="p",instance="n1"}', values: '0+3600x50' }
    alert_rule_test:
      - { eval_time: 23h, alertname: OncelogBackupFailed }
      - eval_time: 25h
        alertname: OncelogBackupFailed
        exp_alerts: &failed
          - exp_labels: { severity: ticket, job: o }
            exp_annotations:
              summary: The last nightly backup or its copy failed
              do: '"journalctl -u oncelog-backup" or the log of the Kubernetes job shows why. Fix the cause, and run the backup again.'
              runbook: backup.md#nightly-backups
      - { eval_time: 47h, alertname: OncelogBackupFailed, exp_alerts: *failed }
      - { eval_time: 27h, alertname: OncelogBackupMissing }
      - eval_time: 28h
        alertname: OncelogBackupMissing
        exp_alerts: &missing
          - exp_labels: { severity: ticket, job: o }
            exp_annotations:
              summary: No nightly backup for 1d 4h 0m 0s
              do: Check that the timer or the CronJob is on, and that its token is valid. Then run the backup again.
              runbook: backup.md#nightly-backups
      - { eval_time: 48h, alertname: OncelogBackupFailed }
      - { eval_time: 48h, alertname: OncelogBackupMissing }
  - name: the very first backup fails
    interval: 1h
    input_series:
      - { series: 'oncelog_backup_last_failure_timestamp_seconds{job="o",instance="n1"}', values: '0x2' }
    alert_rule_test:
      - { eval_time: 1h, alertname: OncelogBackupFailed, exp_alerts: *failed }
  - name: the timer stops without a report
    interval: 1h
    input_series:
      - { series: 'oncelog_backup_last_success_timestamp_seconds{job="o",instance="n1"}', values: '0x28' }
    alert_rule_test:
      - { eval_time: 28h, alertname: OncelogBackupMissing, exp_alerts: *missing }
      - { eval_time: 28h, alertname: OncelogBackupFailed }
  - name: a node's clock was far ahead
    interval: 1h
    input_series:
      - { series: 'oncelog_backup_last_success_timestamp_seconds{job="o",instance="n1"}', values: '104400x1' }
    alert_rule_test:
      - { eval_time: 1h, alertname: OncelogBackupMissing, exp_alerts: *missing }
  - name: the export a fails once, b loses its machine, and c never reports
    interval: 1h
    input_series:
      - { series: 'oncelog_export_last_success_timestamp_seconds{job="o",instance="n1",export="a"}', values: '0x2 10800 14400' }
      - { series: 'oncelog_export_last_failure_timestamp_seconds{job="o",instance="n2",export="a"}', values: '_ 3600x3' }
      - { series: 'oncelog_export_last_success_timestamp_seconds{job="o",instance="n1",export="b"}', values: '0 stale' }
      - { series: 'oncelog:export_expected{job="o",export="a"}', values: '1x4' }
      - { series: 'oncelog:export_expected{job="o",export="c"}', values: '1x4' }
    alert_rule_test:
      - eval_time: 2h
        alertname: OncelogExportFailed
        exp_alerts:
          - exp_labels: { severity: ticket, job: o, export: a }
            exp_annotations:
              summary: The export a failed
              do: '"journalctl -u oncelog-export" shows why, and how to continue. Fix it before retention removes the events.'
              runbook: export.md#when-an-export-stops
      - { eval_time: 3h, alertname: OncelogExportFailed }
      - { eval_time: 3h, alertname: OncelogExportMissing }
      - eval_time: 4h
        alertname: OncelogExportMissing
        exp_alerts:
          - exp_labels: { severity: ticket, job: o, export: b }
            exp_annotations:
              summary: The export b hasn't succeeded for 4h 0m 0s
              do: Check that its machine and its timer are running, and that its token is valid.
              runbook: export.md#hourly-exports
      - { eval_time: 2h, alertname: OncelogExportNeverReported }
      - eval_time: 4h
        alertname: OncelogExportNeverReported
        exp_alerts:
          - exp_labels: { severity: ticket, job: o, export: c }
            exp_annotations:
              summary: No node has heard of the export c
              do: Turn its timer on. If it's on, "journalctl -u oncelog-export" shows why it can't reach the nodes.
              runbook: export.md#hourly-exports
  - name: a grant is skipped before the first scrape and another after 30 hours, and n2 replays its log in between
    interval: 1h
    input_series:
      - { series: 'oncelog_meter_skipped_grants_total{job="o",instance="n1",meter="wallet"}', values: '1x29 2x30' }
      - { series: 'oncelog_meter_skipped_grants_total{job="o",instance="n2",meter="wallet"}', values: '1x26 0 1 1 2x30' }
      - { series: 'oncelog_meter_skipped_grants_total{job="o",instance="n1",meter="fine"}', values: '0x60' }
    alert_rule_test:
      - eval_time: 2h
        alertname: OncelogGrantSkipped
        exp_alerts: &skipped
          - exp_labels: { severity: ticket, job: o, meter: wallet }
            exp_annotations:
              summary: A stored grant is missing from the balances of wallet
              do: A customer may have paid for it. The nodes' output has its position and the reason. Publish a correct grant with a new event_id.
              runbook: balances.md#a-grant-was-skipped
      - { eval_time: 29h, alertname: OncelogGrantSkipped }
      - { eval_time: 32h, alertname: OncelogGrantSkipped, exp_alerts: *skipped }
      - { eval_time: 56h, alertname: OncelogGrantSkipped }
