# The OpenTelemetry Collector sends logs to oncelog. See docs/logs.md.

extensions:
  file_storage:
    directory: /var/lib/otelcol/queue
    create_directory: true
receivers:
  otlp:
    protocols:
      http:
processors:
  transform:
    log_statements:
      - set(log.attributes["log.record.uid"], UUID()) where log.attributes["log.record.uid"] == nil
exporters:
  # Older Collectors call this exporter otlphttp.
  # Leave compression at gzip, or use zstd or none. A node rejects all others, such as zlib and snappy, and the
  # Collector then drops the batch.
  otlp_http:
    logs_endpoint: http://localhost:8080/v1/logs?topic=logs
    retry_on_failure:
      max_elapsed_time: 0s
    sending_queue:
      # Without this, a restart during an outage loses records.
      storage: file_storage
      # Size the queue for your longest outage. It counts requests, and ten programs can fill the default in 100 seconds.
      queue_size: 1000000
service:
  extensions: [file_storage]
  pipelines:
    logs:
      receivers: [otlp]
      processors: [transform]
      exporters: [otlp_http]
