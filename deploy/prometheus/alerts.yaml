# Alert rules. docs/guides/troubleshooting.md explains each alert.
# Summaries name a node as edge.yaml does, or by its instance label if that name is unknown.
groups:
  - name: edge
    rules:
      - alert: EdgeDown
        expr: up{job="edge"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ with printf "edge:node:info{instance=%q}" $labels.instance | query }}{{ first . | label "node" }}{{ else }}{{ $labels.instance }}{{ end }}
            does not respond on its admin listener
      - alert: EdgeNotReady
        expr: edge_ready == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ with printf "edge:node:info{instance=%q}" $labels.instance | query }}{{ first . | label "node" }}{{ else }}{{ $labels.instance }}{{ end }}
            has not been ready for 15 minutes: check whether it was left drained
      - alert: EdgeErrors
        expr: edge:errors:ratio_rate5m > 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $value | humanizePercentage }} of the responses of
            {{ with printf "edge:node:info{instance=%q}" $labels.instance | query }}{{ first . | label "node" }}{{ else }}{{ $labels.instance }}{{ end }}
            are errors
      - alert: EdgeOriginFailing
        expr: edge:origin_errors:ratio_rate5m > 0.2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $value | humanizePercentage }} of the requests of
            {{ with printf "edge:node:info{instance=%q}" $labels.instance | query }}{{ first . | label "node" }}{{ else }}{{ $labels.instance }}{{ end }}
            to origin {{ $labels.origin }} fail
      - alert: EdgeHitRatioDropped
        # Below 1 request a second, the ratio is mostly chance. It also falls every night, but without more misses.
        expr: 100 * edge:host_hit_ratio:drop1d > 15 and edge:host_lookups:rate5m >= 1 and edge:host_miss_ratio:excess1d > 0.1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            the hit ratio of {{ $labels.host }} is {{ printf "%.0f" $value }} points below that of the last day
            {{- range printf "topk(1, edge:host_miss_ratio:rise1d{host=%q})" $labels.host | query }}, mostly because of {{ label "reason" . }}{{ end }}
      - alert: EdgeConfigRefused
        expr: edge_config_last_reload_failed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ with printf "edge:node:info{instance=%q}" $labels.instance | query }}{{ first . | label "node" }}{{ else }}{{ $labels.instance }}{{ end }}
            runs an older configuration: the last reload failed
      - alert: EdgeDiskFailing
        expr: edge_store_disk_state{state!="serving"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.directory }} of
            {{ with printf "edge:node:info{instance=%q}" $labels.instance | query }}{{ first . | label "node" }}{{ else }}{{ $labels.instance }}{{ end }}
            is {{ $labels.state }}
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
        annotations:
          summary: >-
            {{ $labels.directory }} of
            {{ with printf "edge:node:info{instance=%q}" $labels.instance | query }}{{ first . | label "node" }}{{ else }}{{ $labels.instance }}{{ end }}
            has lost cached objects: see its log
      - alert: EdgePurgeNotDurable
        expr: increase(edge_purge_not_durable_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ with printf "edge:node:info{instance=%q}" $labels.instance | query }}{{ first . | label "node" }}{{ else }}{{ $labels.instance }}{{ end }}
            could not write purges to its log: a restart may undo them
      - alert: EdgePurgeLogLost
        # The counter is set at the start, so its series may begin at 1.
        expr: increase(edge_purge_log_lost_total[1h]) > 0 or (edge_purge_log_lost_total > 0 unless edge_purge_log_lost_total offset 1h)
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ with printf "edge:node:info{instance=%q}" $labels.instance | query }}{{ first . | label "node" }}{{ else }}{{ $labels.instance }}{{ end }}
            found its purge log corrupt and emptied its cache
      - alert: EdgePurgeLogDamaged
        expr: edge_purge_log_damaged_entries > 0
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ with printf "edge:node:info{instance=%q}" $labels.instance | query }}{{ first . | label "node" }}{{ else }}{{ $labels.instance }}{{ end }}
            cannot read {{ $value }} of the purges in its log
      - alert: EdgePublishedFilesDamaged
        expr: increase(edge_publish_damaged_files_total[1h]) > 0 or increase(edge_publish_read_errors_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ with printf "edge:node:info{instance=%q}" $labels.instance | query }}{{ first . | label "node" }}{{ else }}{{ $labels.instance }}{{ end }}
            found damaged or unreadable published files: check its disk
      - alert: EdgeCertificateEnds
        # At most 20 % of the validity period and at most 7 days remain.
        expr: edge_tls_certificate_expiry_timestamp_seconds - time() < clamp_max(edge_tls_certificate_lifetime_seconds / 5, 7 * 86400)
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: >-
            the certificate for {{ $labels.name }} on
            {{ with printf "edge:node:info{instance=%q}" $labels.instance | query }}{{ first . | label "node" }}{{ else }}{{ $labels.instance }}{{ end }}
            expires in {{ $value | humanizeDuration }}
      - alert: EdgeCertificateMissing
        expr: edge_tls_acme_missing_certificates > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ with printf "edge:node:info{instance=%q}" $labels.instance | query }}{{ first . | label "node" }}{{ else }}{{ $labels.instance }}{{ end }}
            has no certificate for {{ $value }} of its names: see its log
      - alert: EdgeCertificatesOnDemand
        expr: edge_tls_acme_on_demand_failing > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            certificates on demand are failing on
            {{ with printf "edge:node:info{instance=%q}" $labels.instance | query }}{{ first . | label "node" }}{{ else }}{{ $labels.instance }}{{ end }}:
            see edge status
      - alert: EdgeConnectionsRefused
        expr: rate(edge_connections_refused_total[5m]) > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ with printf "edge:node:info{instance=%q}" $labels.instance | query }}{{ first . | label "node" }}{{ else }}{{ $labels.instance }}{{ end }}
            refuses connections: {{ $labels.limit }}
      - alert: EdgeUplinkFull
        expr: avg_over_time(edge_uplink_load[5m]) >= 0.85
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            the uplink of
            {{ with printf "edge:node:info{instance=%q}" $labels.instance | query }}{{ first . | label "node" }}{{ else }}{{ $labels.instance }}{{ end }}
            is full
      - alert: EdgePanics
        expr: increase(edge_panics_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ with printf "edge:node:info{instance=%q}" $labels.instance | query }}{{ first . | label "node" }}{{ else }}{{ $labels.instance }}{{ end }}
            recovered from a panic: its log has the stack trace
      - alert: EdgeFenced
        expr: edge_purge_fenced == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ with printf "edge:node:info{instance=%q}" $labels.instance | query }}{{ first . | label "node" }}{{ else }}{{ $labels.instance }}{{ end }}
            has ignored its older cache for 5 minutes: it may have missed purges
      - alert: EdgePurgesNotConverging
        expr: edge_purge_converging > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $value }} purges created on
            {{ with printf "edge:node:info{instance=%q}" $labels.instance | query }}{{ first . | label "node" }}{{ else }}{{ $labels.instance }}{{ end }}
            are not confirmed on all nodes
            {{- range $i, $m := printf "edge_cluster_member_unreachable{instance=%q} == 1" $labels.instance | query | sortByLabel "member" }}{{ if $i }}, {{ else }}; it cannot reach {{ end }}{{ label "member" $m }}{{ end }}
      - alert: EdgeNodesDead
        # Nodes that are declared gone stay dead, but no longer count as unreachable.
        expr: edge_cluster_members{status="dead"} > 0 unless on (instance) sum by (instance) (edge_cluster_member_unreachable) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ with printf "edge:node:info{instance=%q}" $labels.instance | query }}{{ first . | label "node" }}{{ else }}{{ $labels.instance }}{{ end }}
            reports {{ $value }} dead nodes
            {{- range $i, $m := printf "edge_cluster_member_unreachable{instance=%q} == 1" $labels.instance | query | sortByLabel "member" }}{{ if $i }}, {{ else }}; it cannot reach {{ end }}{{ label "member" $m }}{{ end }}
      - alert: EdgeDNSDown
        expr: rate(edge_dns_down_total[5m]) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            the DNS server on
            {{ with printf "edge:node:info{instance=%q}" $labels.instance | query }}{{ first . | label "node" }}{{ else }}{{ $labels.instance }}{{ end }}
            has names with no available node
