# These alerts take hours to fire. promtool evaluates every rule at each step, so the steps are longer here.
rule_files: [alerts.yaml]
evaluation_interval: 5m
tests:
  # A disk that loses 4 GiB an hour has two days left of 200 GiB; another writes for half a second.
  - interval: 1m
    input_series:
      - { series: 'oncelog_disk_free_bytes{job="o",instance="n1"}', values: '214748364800-71582788x480' }
      - { series: 'oncelog_disk_reserve_bytes{job="o",instance="n1"}', values: '268435456x480' }
      - { series: 'oncelog_disk_free_bytes{job="o",instance="n2"}', values: '214748364800x480' }
      - { series: 'oncelog_disk_reserve_bytes{job="o",instance="n2"}', values: '268435456x480' }
      - { series: 'oncelog_raft_log_write_duration_seconds_bucket{job="o",instance="n2",le="0.1"}', values: '0+90x480' }
      - { series: 'oncelog_raft_log_write_duration_seconds_bucket{job="o",instance="n2",le="1"}', values: '0+100x480' }
      - { series: 'oncelog_raft_log_write_duration_seconds_bucket{job="o",instance="n2",le="+Inf"}', values: '0+100x480' }
    alert_rule_test:
      - eval_time: 7h
        alertname: OncelogDiskFilling
        exp_alerts: [{ exp_labels: { severity: ticket, job: o, instance: n1 }, exp_annotations: { summary: 'n1 runs out of disk space within three days', do: 'Remove old events with "oncelog retention", or move the nodes to larger disks, one at a time.', runbook: troubleshooting.md#the-disk-fills-up } }]
      - eval_time: 1h
        alertname: OncelogSlowDisk
        exp_alerts: [{ exp_labels: { severity: ticket, job: o, instance: n2 }, exp_annotations: { summary: 'One disk write in 100 takes 910ms or longer on n2', do: 'Run "iostat -x 1" there. Either another program uses the disk, or the disk is too slow.', runbook: troubleshooting.md#the-cluster-is-slow } }]
  # One node stays short of memory, and another only for half an hour.
  - interval: 1m
    input_series:
      - { series: 'oncelog_store_memory_short{job="o",instance="n1",setting="key-cache-mib"}', values: '1x120' }
      - { series: 'oncelog_store_memory_short{job="o",instance="n2",setting="row-cache-mib"}', values: '0x90 1x30' }
    alert_rule_test:
      - eval_time: 2h
        alertname: OncelogMemoryShort
        exp_alerts: [{ exp_labels: { severity: ticket, job: o, instance: n1, setting: key-cache-mib }, exp_annotations: { summary: 'n1 is slower because key-cache-mib is too small', do: 'Run "oncelog status", raise the setting, and restart the nodes one at a time.', runbook: large-logs.md#if-memory-is-short } }]
  # The keys' reads take two thirds of one node's time, and a third of another's, whose rows don't fit either.
  - interval: 1m
    input_series:
      - { series: 'oncelog_store_memory_short{job="o",instance="n1",setting="key-cache-mib"}', values: '1x80' }
      - { series: 'oncelog_store_key_cache_wait_seconds_total{job="o",instance="n1"}', values: '0+40x80' }
      - { series: 'oncelog_store_memory_short{job="o",instance="n2",setting="key-cache-mib"}', values: '1x80' }
      - { series: 'oncelog_store_memory_short{job="o",instance="n2",setting="row-cache-mib"}', values: '1x80' }
      - { series: 'oncelog_store_key_cache_wait_seconds_total{job="o",instance="n2"}', values: '0+20x80' }
    alert_rule_test:
      - eval_time: 80m
        alertname: OncelogMemoryShort
        exp_alerts:
          - { exp_labels: { severity: ticket, job: o, instance: n1, setting: key-cache-mib }, exp_annotations: { summary: 'n1 is slower because key-cache-mib is too small', do: 'Run "oncelog status", raise the setting, and restart the nodes one at a time.', runbook: large-logs.md#if-memory-is-short } }
          - { exp_labels: { severity: ticket, job: o, instance: n2, setting: row-cache-mib }, exp_annotations: { summary: 'n2 is slower because row-cache-mib is too small', do: 'Run "oncelog status", raise the setting, and restart the nodes one at a time.', runbook: large-logs.md#if-memory-is-short } }
  # Two nodes have seen conflicts in one topic. The alert ends when they stop reporting it.
  - interval: 1m
    input_series:
      - { series: 'oncelog_publish_conflict_position{job="o",instance="n1",topic="usage"}', values: '_x10 12345678x60' }
      - { series: 'oncelog_publish_conflict_position{job="o",instance="n2",topic="usage"}', values: '_x10 7x60' }
    alert_rule_test:
      - { eval_time: 5m, alertname: OncelogConflicts }
      - eval_time: 1h
        alertname: OncelogConflicts
        exp_alerts: [{ exp_labels: { severity: ticket, job: o, topic: usage }, exp_annotations: { summary: 'Events of the topic usage were not stored, because their event_id was reused', do: '"oncelog get 12345678" shows a stored event whose event_id came again with another payload. Fix its publisher, and publish the missing events with new ids.', runbook: publish.md#what-conflict-means } }]
      - { eval_time: 2h, alertname: OncelogConflicts }
  # Rejections at two nodes are one alert. Senders that only have to wait, or lack a token, raise none.
  - interval: 1m
    input_series:
      - { series: 'oncelog_recent_rejections{job="o",instance="n1",by="shop",topic="usage",reason="schema"}', values: '_x10 1x60' }
      - { series: 'oncelog_recent_rejections{job="o",instance="n2",by="shop",topic="usage",reason="schema"}', values: '_x10 4x60' }
      - { series: 'oncelog_recent_rejections{job="o",instance="n2",by="cron",reason="invalid_event"}', values: '_x10 1x60' }
      - { series: 'oncelog_recent_rejections{job="o",instance="n1",by="shop",topic="usage",reason="rate_limited"}', values: '9x120' }
      - { series: 'oncelog_recent_rejections{job="o",instance="n1",by="anybody",reason="unauthenticated"}', values: '9x120' }
    alert_rule_test:
      - { eval_time: 5m, alertname: OncelogRequestsRejected }
      - eval_time: 1h
        alertname: OncelogRequestsRejected
        exp_alerts:
          - { exp_labels: { severity: ticket, job: o, by: shop, topic: usage, reason: schema }, exp_annotations: { summary: 'Events from shop for the topic usage were rejected: schema', do: '"oncelog status" shows where they come from, and "oncelog audit" shows who has changed a schema or a meter. Fix the cause, or replace an expired token, and publish the events again.', runbook: troubleshooting.md#events-are-missing } }
          - { exp_labels: { severity: ticket, job: o, by: cron, reason: invalid_event }, exp_annotations: { summary: 'Events from cron were rejected: invalid_event', do: '"oncelog status" shows where they come from, and "oncelog audit" shows who has changed a schema or a meter. Fix the cause, or replace an expired token, and publish the events again.', runbook: troubleshooting.md#events-are-missing } }
      - { eval_time: 2h, alertname: OncelogRequestsRejected }
  # All nodes skip the same usage, but one is a little behind.
  - interval: 1m
    input_series:
      - { series: 'oncelog_meter_skipped_position{job="o",instance="n1",meter="wallet",reason="no_amount"}', values: '_x10 12345678x60' }
      - { series: 'oncelog_meter_skipped_position{job="o",instance="n2",meter="wallet",reason="no_amount"}', values: '_x10 12345600x60' }
    alert_rule_test:
      - { eval_time: 5m, alertname: OncelogUsageSkipped }
      - eval_time: 1h
        alertname: OncelogUsageSkipped
        exp_alerts: [{ exp_labels: { severity: ticket, job: o, meter: wallet, reason: no_amount }, exp_annotations: { summary: 'The meter wallet could not measure some events: no_amount', do: '"oncelog get 12345678" shows the latest one. Fix its publisher, and correct the bills with new events.', runbook: troubleshooting.md#events-are-missing } }]
      - { eval_time: 2h, alertname: OncelogUsageSkipped }
  # A token and a certificate end 15 days after 1970 began; a node without either says +Inf.
  - interval: 1m
    input_series:
      - { series: 'oncelog_token_next_expiry_timestamp_seconds{job="o",instance="n1"}', values: '1296000x2880' }
      - { series: 'oncelog_api_certificate_expiry_timestamp_seconds{job="o",instance="n1"}', values: '1296000x2880' }
      - { series: 'oncelog_token_next_expiry_timestamp_seconds{job="p",instance="n1"}', values: 'Inf+0x2880' }
      - { series: 'oncelog_api_certificate_expiry_timestamp_seconds{job="p",instance="n1"}', values: 'Inf+0x2880' }
    alert_rule_test:
      - { eval_time: 23h, alertname: OncelogTokenExpires }
      - { eval_time: 23h, alertname: OncelogCertificateExpires }
      - eval_time: 36h
        alertname: OncelogTokenExpires
        exp_alerts: [{ exp_labels: { severity: ticket, job: o }, exp_annotations: { summary: A token expires in 13d 12h 0m 0s, do: '"oncelog token list" shows which one. Create a new token for its owner with "oncelog token create".', runbook: operations.md#renew-a-token-or-a-certificate } }]
      - eval_time: 36h
        alertname: OncelogCertificateExpires
        exp_alerts: [{ exp_labels: { severity: ticket, job: o, instance: n1 }, exp_annotations: { summary: The certificate of n1's API expires in 13d 12h 0m 0s, do: Replace the files that --api-cert-file and --api-key-file name. The node reloads them on its own., runbook: operations.md#renew-a-token-or-a-certificate } }]
