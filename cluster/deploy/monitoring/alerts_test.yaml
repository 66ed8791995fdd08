rule_files: [alerts.yaml]
evaluation_interval: 15s
tests:
  # The leader is killed and started again a minute later: 20 ms without writes wake nobody.
  - interval: 15s
    input_series:
      - { series: 'oncelog_raft_has_leader{job="o",instance="n1"}', values: '1x40' }
      - { series: 'oncelog_raft_has_leader{job="o",instance="n2"}', values: '1x8 _x4 1x28' }
      - { series: 'oncelog_raft_is_leader{job="o",instance="n1"}', values: '0x8 1x32' }
      - { series: 'oncelog_cluster_voters{job="o",instance="n1"}', values: '3x40' }
      - { series: 'oncelog_cluster_failure_tolerance{job="o",instance="n1"}', values: '1x8 0x4 1x28' }
      - { series: 'oncelog_raft_leader_changes_total{job="o",instance="n1"}', values: '1x8 2x32' }
    alert_rule_test:
      - { eval_time: 3m, alertname: OncelogNoLeader }
      - { eval_time: 3m, alertname: OncelogNoSpare }
      - { eval_time: 9m, alertname: OncelogNoSpare }
      - { eval_time: 9m, alertname: OncelogLeaderUnsteady }
  # It stays down: one more failure would stop writes.
  - interval: 15s
    input_series:
      - { series: 'oncelog_raft_is_leader{job="o",instance="n1"}', values: '1x40' }
      - { series: 'oncelog_cluster_voters{job="o",instance="n1"}', values: '3x40' }
      - { series: 'oncelog_cluster_failure_tolerance{job="o",instance="n1"}', values: '1x8 0x32' }
    alert_rule_test:
      - eval_time: 8m
        alertname: OncelogNoSpare
        exp_alerts:
          - exp_labels: { severity: page, job: o, instance: n1 }
            exp_annotations:
              summary: One more failure stops writes
              do: '"oncelog status" names the node that is down or behind. Start it with its own data directory. If the node is permanently lost, replace it. With max-voters, any new node can take its vote.'
              runbook: operations.md#replace-a-dead-node
  # A backup was restored, and the old machines came back where the two logs could not see each other.
  - interval: 15s
    input_series:
      - { series: 'oncelog_cluster_second_log{job="o",instance="n1"}', values: '0x8 1x8' }
    alert_rule_test:
      - { eval_time: 1m, alertname: OncelogSecondLog }
      - eval_time: 3m
        alertname: OncelogSecondLog
        exp_alerts: [{ exp_labels: { severity: page, job: o, instance: n1 }, exp_annotations: { summary: Two logs accept events that should be in one, do: '"oncelog status" shows the other log, and the command that copies its events. Have all clients use one of the two.', runbook: recovery.md#which-log-yields } }]
  # A restored log with two erasures yields to the old one. Later, someone repeats and dismisses them.
  - interval: 15s
    input_series:
      - { series: 'oncelog_cluster_lost_changes{job="o",instance="n1"}', values: '0x8 2x8 0x8' }
      - { series: 'oncelog_cluster_lost_changes{job="o",instance="n2"}', values: '0x8 2x8 0x8' }
    alert_rule_test:
      - { eval_time: 1m, alertname: OncelogLostChanges }
      - eval_time: 3m
        alertname: OncelogLostChanges
        exp_alerts: [{ exp_labels: { severity: page, job: o }, exp_annotations: { summary: 'Changes by people must be repeated, 2 in all', do: '"oncelog status" lists erasures, revoked tokens and other changes from a related log. Repeat them, and then run "oncelog dismiss".', runbook: recovery.md#lost-changes } }]
      - { eval_time: 6m, alertname: OncelogLostChanges }
  # A log that starts refuses events for a moment, which wakes nobody. Later, it yields to a restored copy.
  - interval: 15s
    input_series:
      - { series: 'oncelog_cluster_refusing_events{job="o",instance="n1",reason="starting"}', values: '0 1 0x14' }
      - { series: 'oncelog_cluster_refusing_events{job="o",instance="n1",reason="fenced"}', values: '0x8 1x8' }
      - { series: 'oncelog_cluster_refusing_events{job="o",instance="n2",reason="fenced"}', values: '0x8 1x8' }
    alert_rule_test:
      - { eval_time: 15s, alertname: OncelogRefusesEvents }
      - { eval_time: 1m, alertname: OncelogRefusesEvents }
      - eval_time: 3m
        alertname: OncelogRefusesEvents
        exp_alerts: [{ exp_labels: { severity: page, job: o, reason: fenced }, exp_annotations: { summary: 'Nothing can be stored, the log is fenced', do: '"oncelog status" names the log that continues instead. If that is the wrong one, stop it and run "oncelog unfence".', runbook: troubleshooting.md#a-node-accepts-no-events } }]
  # No majority: one survivor, and then a cluster that Prometheus can't reach at all.
  - interval: 15s
    input_series:
      - { series: 'oncelog_raft_has_leader{job="o",instance="n1"}', values: '1x8 0x8' }
    alert_rule_test:
      - eval_time: 3m30s
        alertname: OncelogNoLeader
        exp_alerts: [{ exp_labels: { severity: page, job: o }, exp_annotations: &none { summary: 'Nothing can be stored, no node knows a leader', do: 'Start the nodes that are down, each with its own data directory. Two of three are enough. With max-voters, "oncelog status" names the voters that are needed.', runbook: troubleshooting.md#no-leader } }]
      - eval_time: 12m
        alertname: OncelogNoLeader
        exp_alerts: [{ exp_labels: { severity: page, job: o }, exp_annotations: *none }]
  # A cluster that Prometheus never reached.
  - interval: 15s
    input_series: []
    alert_rule_test:
      - eval_time: 2m
        alertname: OncelogNoLeader
        exp_alerts: [{ exp_labels: { severity: page }, exp_annotations: *none }]
  # A dead node falls behind too, but not because it's slow.
  - interval: 1m
    input_series:
      - { series: 'oncelog_raft_is_leader{job="o",instance="n1"}', values: '1x15' }
      - { series: 'oncelog_cluster_lag_entries{job="o",instance="n1",node="n3"}', values: '0 5000x14' }
      - { series: 'oncelog_cluster_node_up{job="o",instance="n1",node="n3"}', values: '1 0x14' }
    alert_rule_test:
      - { eval_time: 13m, alertname: OncelogNodeBehind }
      - eval_time: 13m
        alertname: OncelogNodeDown
        exp_alerts: [{ exp_labels: { severity: ticket, job: o, instance: n1, node: n3 }, exp_annotations: { summary: n3 is down, do: 'Start this node, or replace it.', runbook: operations.md#replace-a-dead-node } }]
  # n1 is slow for two minutes, and n2 in three of every four.
  - interval: 1m
    input_series:
      - { series: 'oncelog_node_slow{job="o",instance="n1"}', values: '0 0 1 1 0x12' }
      - { series: 'oncelog_node_slow{job="o",instance="n2"}', values: '0 1 1 1 0 1 1 1 0 1 1 1 0 1 1 1' }
    alert_rule_test:
      - { eval_time: 6m, alertname: OncelogNodeSlow }
      - eval_time: 11m
        alertname: OncelogNodeSlow
        exp_alerts:
          - exp_labels: { severity: ticket, job: o, instance: n2 }
            exp_annotations:
              summary: n2 is slow, or can't reach another node
              do: '"oncelog status" shows whether the cause is its disk, its CPU or the network. Fix it before another node fails.'
              runbook: troubleshooting.md#the-cluster-is-slow
  # One clock is right, one is wrong for a moment, and one stays three days behind.
  - interval: 1m
    input_series:
      - { series: 'oncelog_node_clock_offset_seconds{job="o",instance="n1"}', values: '0.3x10' }
      - { series: 'oncelog_node_clock_offset_seconds{job="o",instance="n2"}', values: '0 60 60 0x7' }
      - { series: 'oncelog_node_clock_offset_seconds{job="o",instance="n3"}', values: '0 -259200x9' }
    alert_rule_test:
      - { eval_time: 5m, alertname: OncelogClockWrong }
      - eval_time: 7m
        alertname: OncelogClockWrong
        exp_alerts:
          - exp_labels: { severity: ticket, job: o, instance: n3 }
            exp_annotations:
              summary: The clock of n3 differs from the other nodes' by 3d 0h 0m 0s
              do: Run NTP on it. While it leads, a clock that is ahead moves processed_at, and can close a month early.
              runbook: troubleshooting.md#a-clock-is-wrong
  # Keys are overdue for a moment, and then by nine hours, under two leaders.
  - interval: 5m
    input_series:
      - { series: 'oncelog_keys_overdue_seconds{job="o",instance="n1"}', values: '600 0 32400x5 0x9' }
      - { series: 'oncelog_keys_overdue_seconds{job="o",instance="n2"}', values: '0x7 32400x9' }
    alert_rule_test:
      - { eval_time: 65m, alertname: OncelogKeysOverdue }
      - eval_time: 75m
        alertname: OncelogKeysOverdue
        exp_alerts:
          - exp_labels: { severity: ticket, job: o }
            exp_annotations:
              summary: Keys have outlived keep-keys by 9h 0m 0s
              do: '"oncelog status" names the topic and the cause, such as a sender whose clock is ahead. Overdue keys take memory and disk space.'
              runbook: retention.md#when-keys-expire
  # A node that hangs behind, a full queue, a log that differs, an election every two minutes.
  - interval: 15s
    input_series:
      - { series: 'oncelog_raft_is_leader{job="o",instance="n1"}', values: '1x80' }
      - { series: 'oncelog_cluster_lag_entries{job="o",instance="n1",node="n3"}', values: '0x4 5000x76' }
      - { series: 'oncelog_publish_events_total{job="o",instance="n1",outcome="refused"}', values: '0+15000x80' }
      - { series: 'oncelog_http_requests_total{job="o",instance="n1",path="/publish/batch",code="200"}', values: '0+15000x80' }
      - { series: 'oncelog_http_requests_total{job="o",instance="n1",path="/publish/batch",code="429"}', values: '0+600x80' }
      - { series: 'oncelog_cluster_digest_mismatches_total{job="o",instance="n1"}', values: '0x60 1x20' }
      - { series: 'oncelog_raft_leader_changes_total{job="o",instance="n1"}', values: '0x7 1x7 2x7 3x7 4x7 5x7 6x7 7x31' }
    promql_expr_test: []
    alert_rule_test:
      - { eval_time: 5m, alertname: OncelogNodeBehind }
      - eval_time: 13m
        alertname: OncelogNodeBehind
        exp_alerts: [{ exp_labels: { severity: ticket, job: o, instance: n1, node: n3 }, exp_annotations: { summary: n3 cannot keep up, do: 'Check this node''s disk and network. Publishing slows down only if another node fails, too.', runbook: troubleshooting.md#the-cluster-is-slow } }]
      - eval_time: 13m
        alertname: OncelogPublishersTurnedAway
        exp_alerts: [{ exp_labels: { severity: page, job: o }, exp_annotations: { summary: '3.846% of publish requests, holds or events are not acknowledged', do: 'Check the status codes. 401: the token expired. 403: the token may not do this. 429: a node is overloaded. 503: there is no majority. 507: the disk is nearly full.', runbook: troubleshooting.md#a-client-gets-an-error } }]
      - { eval_time: 13m, alertname: OncelogCopiesDiffer }
      - eval_time: 17m
        alertname: OncelogCopiesDiffer
        exp_alerts: [{ exp_labels: { severity: page, job: o, instance: n1 }, exp_annotations: { summary: Two nodes have different data at the same log entry, do: 'Run "oncelog verify --targets" with all nodes. Stop the node whose digest differs from the others, move its data directory away, and start it with an empty one.', runbook: operations.md#verify-the-data } }]
      - eval_time: 13m
        alertname: OncelogLeaderUnsteady
        exp_alerts: [{ exp_labels: { severity: ticket, job: o }, exp_annotations: { summary: The leader keeps changing, do: 'The machines lack CPU time, or the network between them is unreliable. Try "--raft-profile slow" on all nodes.', runbook: troubleshooting.md#no-leader } }]
  # Streams answer 200 and fail later. Their events that wait for room are no fault.
  - interval: 15s
    input_series:
      - { series: 'oncelog_http_requests_total{job="o",instance="n1",path="/publish/batch",code="200"}', values: '0+10x120' }
      - { series: 'oncelog_publish_events_total{job="o",instance="n1",outcome="stored"}', values: '0+1500x120' }
      - { series: 'oncelog_publish_events_total{job="o",instance="n1",outcome="refused"}', values: '0+500x120' }
      - { series: 'oncelog_publish_events_total{job="o",instance="n1",outcome="unknown"}', values: '0x60 0+500x60' }
    alert_rule_test:
      - { eval_time: 14m, alertname: OncelogPublishersTurnedAway }
      - eval_time: 28m
        alertname: OncelogPublishersTurnedAway
        exp_alerts: [{ exp_labels: { severity: page, job: o }, exp_annotations: { summary: '20% of publish requests, holds or events are not acknowledged', do: 'Check the status codes. 401: the token expired. 403: the token may not do this. 429: a node is overloaded. 503: there is no majority. 507: the disk is nearly full.', runbook: troubleshooting.md#a-client-gets-an-error } }]
  # One of two clusters is gone, with all that answered Prometheus.
  - interval: 15s
    input_series:
      - { series: 'oncelog_raft_has_leader{job="a",instance="n1"}', values: '1x40' }
      - { series: 'oncelog_raft_has_leader{job="b",instance="n1"}', values: '1x8 stale' }
    alert_rule_test:
      - { eval_time: 2m, alertname: OncelogNoLeader }
      - eval_time: 5m
        alertname: OncelogNoLeader
        exp_alerts: [{ exp_labels: { severity: page, job: b }, exp_annotations: *none }]
  # A publisher whose token has ended, and a webhook an hour that has another secret.
  - interval: 15s
    input_series:
      - { series: 'oncelog_http_requests_total{job="o",instance="n1",path="/publish/batch",code="200"}', values: '0+9x80' }
      - { series: 'oncelog_http_requests_total{job="o",instance="n1",path="/publish/batch",code="401"}', values: '0+1x80' }
      - { series: 'oncelog_http_requests_total{job="o",instance="n1",path="/inbox/{name}",code="200"}', values: '0x80' }
      - { series: 'oncelog_http_requests_total{job="o",instance="n1",path="/inbox/{name}",code="401"}', values: '0x40 1x40' }
    alert_rule_test:
      - { eval_time: 9m, alertname: OncelogWebhooksTurnedAway }
      - eval_time: 15m
        alertname: OncelogPublishersTurnedAway
        exp_alerts: [{ exp_labels: { severity: page, job: o }, exp_annotations: { summary: '10% of publish requests, holds or events are not acknowledged', do: 'Check the status codes. 401: the token expired. 403: the token may not do this. 429: a node is overloaded. 503: there is no majority. 507: the disk is nearly full.', runbook: troubleshooting.md#a-client-gets-an-error } }]
      - eval_time: 15m
        alertname: OncelogWebhooksTurnedAway
        exp_alerts: [{ exp_labels: { severity: ticket, job: o }, exp_annotations: { summary: '100% of the webhooks are rejected', do: 'The sender lists each delivery with its response. 401 usually means that sender and inbox have different secrets. Fix the cause, then redeliver the webhooks.', runbook: troubleshooting.md#a-client-gets-an-error } }]
  # A stream has one invalid line after ten minutes.
  - interval: 1m
    input_series:
      - { series: 'oncelog_publish_events_total{job="o",instance="n1",outcome="invalid"}', values: '0x10 1x80' }
    alert_rule_test:
      - { eval_time: 9m, alertname: OncelogEventsRejected }
      - eval_time: 15m
        alertname: OncelogEventsRejected
        exp_alerts: [{ exp_labels: { severity: ticket, job: o }, exp_annotations: { summary: "Invalid events were left out of requests that succeeded", do: 'Search the nodes'' journals for "an event was rejected", which names the client and the reason. Fix the publisher.', runbook: troubleshooting.md#a-client-gets-an-error } }]
      - { eval_time: 80m, alertname: OncelogEventsRejected }
  # Nobody processes the mailer's events after the 5th minute, and the crm has too many dead letters. The follower is
  # cut off, so its metrics are out of date.
  - interval: 1m
    input_series:
      - { series: 'oncelog_raft_is_leader{job="o",instance="n1"}', values: '1x60' }
      - { series: 'oncelog_raft_is_leader{job="o",instance="n2"}', values: '0x60' }
      - { series: 'oncelog_consumer_oldest_timestamp_seconds{job="o",instance="n1",consumer="mailer"}', values: 'Inf Inf Inf Inf Inf 300x55' }
      - { series: 'oncelog_consumer_oldest_timestamp_seconds{job="o",instance="n2",consumer="mailer"}', values: 'Inf+0x60' }
      - { series: 'oncelog_consumer_oldest_timestamp_seconds{job="o",instance="n1",consumer="crm"}', values: '0+60x60' }
      - { series: 'oncelog_consumer_blocked{job="o",instance="n1",consumer="mailer"}', values: '0x60' }
      - { series: 'oncelog_consumer_blocked{job="o",instance="n1",consumer="crm"}', values: '0x10 1x50' }
    alert_rule_test:
      - { eval_time: 19m, alertname: OncelogConsumerBehind }
      - eval_time: 25m
        alertname: OncelogConsumerBehind
        exp_alerts: [{ exp_labels: { severity: ticket, job: o, consumer: mailer }, exp_annotations: { summary: An event has waited for the consumer mailer for 20m 0s, do: '"oncelog consumers show mailer" lists its workers and the events that keep failing. Start more workers, or fix the cause of the failures.', runbook: troubleshooting.md#a-consumer-falls-behind } }]
      - { eval_time: 10m, alertname: OncelogConsumerBlocked }
      - eval_time: 13m
        alertname: OncelogConsumerBlocked
        exp_alerts: [{ exp_labels: { severity: ticket, job: o, consumer: crm }, exp_annotations: { summary: 'The consumer crm hands out no more events', do: 'It has too many dead letters, or retention has removed its next events. "oncelog status" shows which, and what to run.', runbook: troubleshooting.md#a-consumer-falls-behind } }]
  # The mailer has dead letters after the 5th minute, until the 30th. The follower is cut off, so it never learns that.
  - interval: 1m
    input_series:
      - { series: 'oncelog_raft_is_leader{job="o",instance="n1"}', values: '1x60' }
      - { series: 'oncelog_raft_is_leader{job="o",instance="n2"}', values: '0x60' }
      - { series: 'oncelog_consumer_dead_letters{job="o",instance="n1",consumer="mailer"}', values: '0x5 1x24 0x30' }
      - { series: 'oncelog_consumer_dead_letters{job="o",instance="n2",consumer="mailer"}', values: '0x5 1x55' }
      - { series: 'oncelog_consumer_dead_letters{job="o",instance="n1",consumer="crm"}', values: '0x60' }
    alert_rule_test:
      - { eval_time: 5m, alertname: OncelogDeadLetters }
      - eval_time: 6m
        alertname: OncelogDeadLetters
        exp_alerts: &dead [{ exp_labels: { severity: ticket, job: o, consumer: mailer }, exp_annotations: { summary: The consumer mailer has dead letters, do: '"oncelog consumers dead mailer" lists them with their reasons. Fix the cause, and run "oncelog consumers dead retry mailer --all", or remove them.', runbook: troubleshooting.md#a-consumer-has-dead-letters } }]
      - { eval_time: 30m, alertname: OncelogDeadLetters, exp_alerts: *dead }
      - { eval_time: 31m, alertname: OncelogDeadLetters }
  # The mailer's events fail after the 5th minute, until the 40th. The crm's event succeeds after two minutes, and the next
  # one fails. The hooks are a new consumer. The leader changes in the 20th minute.
  - interval: 1m
    input_series:
      - { series: 'oncelog_raft_is_leader{job="o",instance="n1"}', values: '1x19 _x40' }
      - { series: 'oncelog_raft_is_leader{job="o",instance="n2"}', values: '0x19 1x40' }
      - { series: 'oncelog_consumer_failing_events{job="o",instance="n1",consumer="mailer"}', values: '0x5 3x13 _x40' }
      - { series: 'oncelog_consumer_failing_events{job="o",instance="n2",consumer="mailer"}', values: '0x5 3x33 0x20' }
      - { series: 'oncelog_consumer_failing_events{job="o",instance="n2",consumer="crm"}', values: '0 1 1 0 1 1 0 1 1 0 1 1 0 1 1 0 1 1 0 1 1 0 1 1 0 1 1 0 1 1 0 1 1 0 1 1' }
      - { series: 'oncelog_consumer_failing_events{job="o",instance="n2",consumer="hooks"}', values: '_x24 1x35' }
    alert_rule_test:
      - { eval_time: 14m, alertname: OncelogConsumerFailing }
      - eval_time: 17m
        alertname: OncelogConsumerFailing
        exp_alerts: &failing [{ exp_labels: { severity: ticket, job: o, consumer: mailer }, exp_annotations: { summary: Events of the consumer mailer keep failing, do: '"oncelog consumers show mailer" lists the events with their reasons. Fix the cause: the consumer keeps retrying them.', runbook: troubleshooting.md#events-keep-failing } }]
      - { eval_time: 21m, alertname: OncelogConsumerFailing, exp_alerts: *failing }
      - { eval_time: 30m, alertname: OncelogConsumerFailing, exp_alerts: *failing }
      - { eval_time: 41m, alertname: OncelogConsumerFailing, exp_alerts: [{ exp_labels: { severity: ticket, job: o, consumer: hooks }, exp_annotations: { summary: Events of the consumer hooks keep failing, do: '"oncelog consumers show hooks" lists the events with their reasons. Fix the cause: the consumer keeps retrying them.', runbook: troubleshooting.md#events-keep-failing } }] }
  - name: o has switched from the continuous backup to backup-to, which fails
    interval: 1m
    input_series:
      - { series: 'oncelog_export_last_success_timestamp_seconds{job="o",instance="n1",export="continuous"}', values: '0x40' }
      - { series: 'oncelog_backup_last_success_timestamp_seconds{job="o",instance="n1"}', values: '-200000x40' }
      - { series: 'oncelog_backup_copied_through{job="o",instance="n1"}', values: '7x40' }
      - { series: 'oncelog_backup_problem{job="o",instance="n1"}', values: '0 1x39' }
      - { series: 'oncelog_backup_warning{job="o",instance="n1"}', values: '1x40' }
    alert_rule_test:
      - { eval_time: 20m, alertname: OncelogContinuousBackupBehind }
      - { eval_time: 20m, alertname: OncelogBackupMissing }
      - { eval_time: 4m, alertname: OncelogBackupBehind }
      - eval_time: 6m
        alertname: OncelogBackupBehind
        exp_alerts:
          - exp_labels: { severity: page, job: o }
            exp_annotations:
              summary: The nodes can't copy their log to backup-to
              do: '"oncelog status" shows why. Until it works again, only the nodes have the newest changes.'
              runbook: backup.md#watch-the-backup
      - eval_time: 31m
        alertname: OncelogBackupWarning
        exp_alerts:
          - exp_labels: { severity: ticket, job: o }
            exp_annotations:
              summary: The backups in backup-to need attention
              do: '"oncelog status" shows what to do. A restore may need extra steps until then.'
              runbook: backup.md#watch-the-backup

  - name: the continuous backup of o stops after two minutes, and the one of p never succeeds
    interval: 1m
    input_series:
      - { series: 'oncelog_export_last_success_timestamp_seconds{job="o",instance="n1",export="continuous"}', values: '0 60 120x6 540' }
      - { series: 'oncelog_export_last_failure_timestamp_seconds{job="p",instance="n1",export="continuous"}', values: '_ _ 120+60x7' }
      - { series: 'oncelog_export_last_success_timestamp_seconds{job="q",instance="n1",export="hourly"}', values: '0x9' }
    alert_rule_test:
      - { eval_time: 7m, alertname: OncelogContinuousBackupBehind }
      - eval_time: 8m
        alertname: OncelogContinuousBackupBehind
        exp_alerts:
          - exp_labels: { severity: page, job: o }
            exp_annotations: &uncopied
              summary: No events were copied to the bucket for 6m 0s
              do: 'Set backup-to on all nodes, because 0.14.0 has removed "oncelog backup continuous". Until then, only the nodes have the new events.'
              runbook: backup.md#let-the-nodes-back-themselves-up
          - { exp_labels: { severity: page, job: p }, exp_annotations: *uncopied }
  # One of two relays stops, which wakes nobody. After five minutes, the other one loses its database.
  - interval: 15s
    input_series:
      - { series: 'oncelog_relay_sent_rows_total{job="shop",instance="r1"}', values: '5x4 stale' }
      - { series: 'oncelog_relay_waiting_rows{job="shop",instance="r1"}', values: '0x4 stale' }
      - { series: 'oncelog_relay_sent_rows_total{job="shop",instance="r2"}', values: '7x40' }
      - { series: 'oncelog_relay_waiting_rows{job="shop",instance="r2"}', values: '0x20 stale' }
      - { series: 'oncelog_relay_sent_rows_total{job="billing",instance="r3"}', values: '5x20 stale' }
      - { series: 'oncelog_relay_waiting_rows{job="billing",instance="r3"}', values: '0x20 stale' }
    alert_rule_test:
      - { eval_time: 7m, alertname: OncelogRelayDown }
      - eval_time: 8m
        alertname: OncelogRelayDown
        exp_alerts:
          - exp_labels: { severity: page, job: shop }
            exp_annotations:
              summary: No relay of shop is running and connected to its database
              do: Run "journalctl -u oncelog-relay" for the reason. The rows wait in the outbox until a relay is back.
              runbook: outbox.md#when-rows-wait
          - exp_labels: { severity: page, job: billing }
            exp_annotations:
              summary: No relay of billing is running and connected to its database
              do: Run "journalctl -u oncelog-relay" for the reason. The rows wait in the outbox until a relay is back.
              runbook: outbox.md#when-rows-wait
  # A row from a long transaction is late for a moment. Later, a row stays, and two are set aside.
  - interval: 15s
    input_series:
      - { series: 'oncelog_relay_oldest_waiting_seconds{job="shop",instance="r1"}', values: '0 300 0x5 0+15x12' }
      - { series: 'oncelog_relay_error_rows{job="shop",instance="r1"}', values: '0x8 2x12' }
    alert_rule_test:
      - { eval_time: 30s, alertname: OncelogRelayLate }
      - { eval_time: 2m, alertname: OncelogRelayErrors }
      - eval_time: 4m30s
        alertname: OncelogRelayLate
        exp_alerts:
          - exp_labels: { severity: page, job: shop }
            exp_annotations:
              summary: A row of shop has waited for 2m 30s
              do: The relay's output names what it waits for.
              runbook: outbox.md#when-rows-wait
      - eval_time: 3m
        alertname: OncelogRelayErrors
        exp_alerts:
          - exp_labels: { severity: ticket, job: shop }
            exp_annotations:
              summary: Rows of shop are set aside, 2 in all
              do: '"oncelog relay status" shows the reasons. Correct each row and set its error to NULL, or delete it.'
              runbook: outbox.md#rows-with-errors
