# Alert rules. docs/guides/troubleshooting.md explains each alert.
# Summaries name a node as edge.yaml does, or by its instance label if that name is unknown.
groups:
  - name: edge
    rules:
      - alert: EdgeProblem
        expr: edge_problems{level=~"critical|degraded"} > 0
        for: 2m
        labels: {severity: '{{ if eq $labels.level "critical" }}critical{{ else }}warning{{ end }}'}
        annotations:
          summary: >-
            {{ with printf "edge:node:info{instance=%q}" $labels.instance | query }}{{ first . | label "node" }}{{ else }}{{ $labels.instance }}{{ end }}
            reports {{ $labels.code }}: see edge status
      - alert: EdgeWarning
        # A host that fails half of its requests alternates between this code and host-most-5xx.
        expr: edge_problems{level="warning"} > 0 or max_over_time(edge_problems{code="host-some-5xx"}[2m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ with printf "edge:node:info{instance=%q}" $labels.instance | query }}{{ first . | label "node" }}{{ else }}{{ $labels.instance }}{{ end }}
            reports {{ $labels.code }}: see edge status

      # The other alerts are for what edge status does not report, or reports for only a minute.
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
      - alert: EdgePurgeNotDurable
        expr: increase(edge_purge_not_durable_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ with printf "edge:node:info{instance=%q}" $labels.instance | query }}{{ first . | label "node" }}{{ else }}{{ $labels.instance }}{{ end }}
            could not write purges to its log: a restart may undo them
      - alert: EdgePublishedFilesDamaged
        expr: increase(edge_publish_damaged_files_total[1h]) > 0 or increase(edge_publish_read_errors_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ with printf "edge:node:info{instance=%q}" $labels.instance | query }}{{ first . | label "node" }}{{ else }}{{ $labels.instance }}{{ end }}
            found damaged or unreadable published files: check its disk
      - alert: EdgePanics
        expr: increase(edge_panics_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ with printf "edge:node:info{instance=%q}" $labels.instance | query }}{{ first . | label "node" }}{{ else }}{{ $labels.instance }}{{ end }}
            recovered from a panic: its log has the stack trace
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
