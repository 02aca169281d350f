# Alert rules. docs/guides/troubleshooting.md explains each alert.
groups:
  - name: edge
    rules:
      - alert: EdgeDown
        expr: up{job="edge"} == 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} does not respond on its admin listener"}
      - alert: EdgeNotReady
        expr: edge_ready == 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} has not been ready for 15 minutes: check whether it was left drained"}
      - alert: EdgeErrors
        expr: edge:errors:ratio_rate5m > 0.05
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "{{ $value | humanizePercentage }} of the responses of {{ $labels.instance }} are errors"}
      - alert: EdgeOriginFailing
        expr: edge:origin_errors:ratio_rate5m > 0.2
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $value | humanizePercentage }} of the requests of {{ $labels.instance }} to origin {{ $labels.origin }} fail"}
      - alert: EdgeConfigRefused
        expr: edge_config_last_reload_failed == 1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} runs an older configuration: the last reload failed"}
      - alert: EdgeDiskFailing
        expr: edge_store_disk_state{state!="serving"} == 1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.directory }} of {{ $labels.instance }} is {{ $labels.state }}"}
      - alert: EdgeDiskDamaged
        # Damage found at a start is in the first sample already, where increase() misses it.
        expr: |
          sum without (operation) (
            increase(edge_store_disk_segments_lost_total[1h]) > 0
            or increase(edge_store_disk_emptied_total[1h]) > 0
            or increase(edge_store_disk_errors_total{operation="checksum"}[1h]) > 0
            or edge_store_disk_segments_lost_total > 0 unless edge_store_disk_segments_lost_total offset 1h
            or edge_store_disk_emptied_total > 0 unless edge_store_disk_emptied_total offset 1h
          )
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.directory }} of {{ $labels.instance }} has lost cached objects: see its log"}
      - alert: EdgePurgeNotDurable
        expr: increase(edge_purge_not_durable_total[10m]) > 0
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} could not write purges to its log: a restart may undo them"}
      - alert: EdgePurgeLogLost
        # The counter is set at the start, so its series may begin at 1.
        expr: increase(edge_purge_log_lost_total[1h]) > 0 or (edge_purge_log_lost_total > 0 unless edge_purge_log_lost_total offset 1h)
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} found its purge log corrupt and emptied its cache"}
      - alert: EdgePurgeLogDamaged
        expr: edge_purge_log_damaged_entries > 0
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} cannot read {{ $value }} of the purges in its log"}
      - alert: EdgePublishedFilesDamaged
        expr: increase(edge_publish_damaged_files_total[1h]) > 0 or increase(edge_publish_read_errors_total[1h]) > 0
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} found damaged or unreadable published files: check its disk"}
      - alert: EdgeCertificateEnds
        # At most 20 % of the validity period and at most 7 days remain.
        expr: edge_tls_certificate_expiry_timestamp_seconds - time() < clamp_max(edge_tls_certificate_lifetime_seconds / 5, 7 * 86400)
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "the certificate for {{ $labels.name }} on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"}
      - alert: EdgeCertificateMissing
        expr: edge_tls_acme_missing_certificates > 0
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} has no certificate for {{ $value }} of its names: see its log"}
      - alert: EdgeConnectionsRefused
        expr: rate(edge_connections_refused_total[5m]) > 10
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} refuses connections: {{ $labels.limit }}"}
      - alert: EdgePanics
        expr: increase(edge_panics_total[1h]) > 0
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} recovered from a panic: its log has the stack trace"}
      - alert: EdgeFenced
        expr: edge_purge_fenced == 1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} has ignored its older cache for 5 minutes: it may have missed purges"}
      - alert: EdgePurgesNotConverging
        expr: edge_purge_converging > 0
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "{{ $value }} purges created on {{ $labels.instance }} are not confirmed on all nodes"}
      - alert: EdgeNodesDead
        expr: edge_cluster_members{status="dead"} > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} reports {{ $value }} dead nodes"}
      - alert: EdgeDNSDown
        expr: rate(edge_dns_down_total[5m]) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "the DNS server on {{ $labels.instance }} has names with no available node"}
