# promtool test rules tests.yaml
rule_files: [rules.yaml, alerts.yaml]
evaluation_interval: 30s
tests:
  - name: ratios
    interval: 30s
    input_series:
      - {series: 'edge_requests_total{instance="a",host="h",protocol="h2",outcome="hit"}', values: "0+90x40"}
      - {series: 'edge_requests_total{instance="a",host="h",protocol="h2",outcome="uri-miss"}', values: "0+10x40"}
      - {series: 'edge_requests_total{instance="a",host="h",protocol="h2",outcome="none"}', values: "0+50x40"}
      - {series: 'edge_responses_total{instance="a",protocol="h2",status="2xx"}', values: "0+90x40"}
      - {series: 'edge_responses_total{instance="a",protocol="h2",status="5xx"}', values: "0+10x40"}
      - {series: 'edge_response_body_bytes_total{instance="a",protocol="h1"}', values: "0+3000x40"}
      - {series: 'edge_response_body_bytes_total{instance="a",protocol="h2"}', values: "0+6000x40"}
      - {series: 'edge_request_duration_seconds_bucket{instance="a",outcome="hit",le="0.1"}', values: "0+98x40"}
      - {series: 'edge_request_duration_seconds_bucket{instance="a",outcome="hit",le="0.5"}', values: "0+100x40"}
      - {series: 'edge_request_duration_seconds_bucket{instance="a",outcome="hit",le="+Inf"}', values: "0+100x40"}
    promql_expr_test:
      - expr: round(edge:requests:rate5m, 0.001)
        eval_time: 15m
        exp_samples: [{labels: '{instance="a"}', value: 5}]
      - expr: round(edge:body_bytes:rate5m, 0.001)
        eval_time: 15m
        exp_samples: [{labels: '{instance="a"}', value: 300}]
      - expr: round(edge:request_duration_seconds:p99_rate5m, 0.001)
        eval_time: 15m
        exp_samples: [{labels: '{instance="a",outcome="hit"}', value: 0.3}]
      - expr: round(edge:hit_ratio:rate5m, 0.001)
        eval_time: 15m
        exp_samples: [{labels: '{instance="a"}', value: 0.9}]
      - expr: round(edge:errors:ratio_rate5m, 0.001)
        eval_time: 15m
        exp_samples: [{labels: '{instance="a"}', value: 0.1}]
    alert_rule_test:
      - alertname: EdgeErrors
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations: {summary: "10% of the responses of a are errors"}
  - name: a node that is gone, and one that is drained
    interval: 30s
    input_series:
      - {series: 'up{job="edge",instance="a"}', values: "1x4 0x40"}
      - {series: 'edge_ready{instance="b"}', values: "0x60"}
    alert_rule_test:
      - alertname: EdgeDown
        eval_time: 2m
        exp_alerts: []
      - alertname: EdgeDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, instance: a, job: edge}
            exp_annotations: {summary: "a does not respond on its admin listener"}
      - alertname: EdgeNotReady
        eval_time: 10m
        exp_alerts: []
      - alertname: EdgeNotReady
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, instance: b}
            exp_annotations: {summary: "b has not been ready for 15 minutes: check whether it was left drained"}
  - name: an origin that fails, one that does not
    interval: 30s
    input_series:
      - {series: 'edge_origin_requests_total{instance="a",origin="web"}', values: "0+10x40"}
      - {series: 'edge_origin_errors_total{instance="a",origin="web",kind="connect"}', values: "0+5x40"}
      - {series: 'edge_origin_requests_total{instance="a",origin="api"}', values: "0+10x40"}
      - {series: 'edge_origin_errors_total{instance="a",origin="api",kind="connect"}', values: "0+1x40"}
    promql_expr_test:
      - expr: round(edge:origin_errors:ratio_rate5m, 0.001)
        eval_time: 15m
        exp_samples:
          - {labels: '{instance="a",origin="api"}', value: 0.1}
          - {labels: '{instance="a",origin="web"}', value: 0.5}
    alert_rule_test:
      - alertname: EdgeOriginFailing
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, origin: web}
            exp_annotations: {summary: "50% of the requests of a to origin web fail"}
  - name: problems that a node reports
    interval: 1m
    input_series:
      - {series: 'edge_config_last_reload_failed{instance="a"}', values: "1x20"}
      - {series: 'edge_store_disk_state{instance="a",directory="/d",state="serving"}', values: "0x20"}
      - {series: 'edge_store_disk_state{instance="a",directory="/d",state="full"}', values: "1x20"}
      - {series: 'edge_purge_not_durable_total{instance="a"}', values: "0x5 1x15"}
      - {series: 'edge_purge_log_lost_total{instance="a"}', values: "0x5 1x15"}
      - {series: 'edge_purge_log_lost_total{instance="b"}', values: "1x100"}
      - {series: 'edge_purge_log_damaged_entries{instance="a"}', values: "0x5 2x15"}
      - {series: 'edge_panics_total{instance="a"}', values: "0x20"}
      - {series: 'edge_tls_certificate_expiry_timestamp_seconds{instance="a",name="www.example.com",key="ecdsa"}', values: "90000x100"}
      - {series: 'edge_tls_certificate_lifetime_seconds{instance="a",name="www.example.com",key="ecdsa"}', values: "7776000x100"}
      - {series: 'edge_tls_certificate_expiry_timestamp_seconds{instance="a",name="six.example.com",key="ecdsa"}', values: "500000x100"}
      - {series: 'edge_tls_certificate_lifetime_seconds{instance="a",name="six.example.com",key="ecdsa"}', values: "518400x100"}
      - {series: 'edge_tls_acme_missing_certificates{instance="a"}', values: "2x100"}
      - {series: 'edge_tls_acme_on_demand_failing{instance="a"}', values: "1x100"}
      - {series: 'edge_tls_acme_on_demand_failing{instance="b"}', values: "0x100"}
      - {series: 'edge_connections_refused_total{instance="a",limit="connections"}', values: "0+1200x20"}
    alert_rule_test:
      - alertname: EdgeConfigRefused
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "a runs an older configuration: the last reload failed"}
      - alertname: EdgeDiskFailing
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, directory: /d, state: full}
            exp_annotations: {summary: "/d of a is full"}
      - alertname: EdgePurgeNotDurable
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations: {summary: "a could not write purges to its log: a restart may undo them"}
      - alertname: EdgePurgeLogLost
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "a found its purge log corrupt and emptied its cache"}
          - exp_labels: {severity: warning, instance: b}
            exp_annotations: {summary: "b found its purge log corrupt and emptied its cache"}
      - alertname: EdgePurgeLogLost
        eval_time: 90m
        exp_alerts: []
      - alertname: EdgePurgeLogDamaged
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "a cannot read 2 of the purges in its log"}
      - alertname: EdgePanics
        eval_time: 10m
        exp_alerts: []
      - alertname: EdgeCertificateEnds
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, name: www.example.com, key: ecdsa}
            exp_annotations: {summary: "the certificate for www.example.com on a expires in 23h 30m 0s"}
      - alertname: EdgeCertificateMissing
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "a has no certificate for 2 of its names: see its log"}
      - alertname: EdgeCertificatesOnDemand
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "certificates on demand are failing on a: see edge status"}
      - alertname: EdgeConnectionsRefused
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, limit: connections}
            exp_annotations: {summary: "a refuses connections: connections"}
  - name: a full uplink, and one with a burst
    interval: 30s
    input_series:
      - {series: 'edge_uplink_load{instance="a"}', values: "1x20 0.8 1x20"}
      - {series: 'edge_uplink_load{instance="b"}', values: "0.3x22 1x8 0.3x10"}
    alert_rule_test:
      - alertname: EdgeUplinkFull
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "the uplink of a is full"}
  - name: damaged cache directories
    interval: 1m
    input_series:
      - {series: 'edge_store_disk_segments_lost_total{instance="a",directory="/lost"}', values: "1x90"}
      - {series: 'edge_store_disk_emptied_total{instance="a",directory="/lost"}', values: "0x90"}
      - {series: 'edge_store_disk_emptied_total{instance="a",directory="/emptied"}', values: "1x90"}
      - {series: 'edge_store_disk_errors_total{instance="a",directory="/bit",operation="checksum"}', values: "0x5 1x85"}
      - {series: 'edge_store_disk_segments_lost_total{instance="a",directory="/good"}', values: "0x90"}
      - {series: 'edge_store_disk_errors_total{instance="a",directory="/good",operation="checksum"}', values: "0x90"}
    alert_rule_test:
      - alertname: EdgeDiskDamaged
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, directory: /lost}
            exp_annotations: {summary: "/lost of a has lost cached objects: see its log"}
          - exp_labels: {severity: warning, instance: a, directory: /emptied}
            exp_annotations: {summary: "/emptied of a has lost cached objects: see its log"}
          - exp_labels: {severity: warning, instance: a, directory: /bit}
            exp_annotations: {summary: "/bit of a has lost cached objects: see its log"}
      - alertname: EdgeDiskDamaged
        eval_time: 80m
        exp_alerts: []
  - name: published files on a failing disk
    interval: 1m
    input_series:
      - {series: 'edge_publish_damaged_files_total{instance="a"}', values: "0x5 1x15"}
      - {series: 'edge_publish_read_errors_total{instance="b"}', values: "0x5 3x15"}
      - {series: 'edge_publish_read_errors_total{instance="c"}', values: "3x20"}
    alert_rule_test:
      - alertname: EdgePublishedFilesDamaged
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "a found damaged or unreadable published files: check its disk"}
          - exp_labels: {severity: warning, instance: b}
            exp_annotations: {summary: "b found damaged or unreadable published files: check its disk"}
  - name: a partitioned cluster
    interval: 1m
    input_series:
      - {series: 'edge_purge_fenced{instance="a"}', values: "1x20"}
      - {series: 'edge_purge_fenced{instance="b"}', values: "0x20"}
      - {series: 'edge_purge_converging{instance="a"}', values: "2x20"}
      - {series: 'edge_cluster_members{instance="a",status="dead"}', values: "1x20"}
      - {series: 'edge_cluster_members{instance="a",status="alive"}', values: "2x20"}
      - {series: 'edge_dns_down_total{instance="a"}', values: "0+10x20"}
      - {series: 'edge_dns_down_total{instance="b"}', values: "7x20"}
    alert_rule_test:
      - alertname: EdgeFenced
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "a has ignored its older cache for 5 minutes: it may have missed purges"}
      - alertname: EdgePurgesNotConverging
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations: {summary: "2 purges created on a are not confirmed on all nodes"}
      - alertname: EdgeNodesDead
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, status: dead}
            exp_annotations: {summary: "a reports 1 dead nodes"}
      - alertname: EdgeDNSDown
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations: {summary: "the DNS server on a has names with no available node"}
  - name: hit ratios that change after two hours
    interval: 1m
    input_series:
      # A deploy adds a cookie. More requests bypass the cache, but they always did.
      - {series: 'edge_requests_total{instance="a",host="cookie",outcome="hit"}', values: "0+240x120 28800+0x40"}
      - {series: 'edge_requests_total{instance="a",host="cookie",outcome="uri-miss"}', values: "0+360x120 43800+600x40"}
      - {series: 'edge_uncacheable_responses_total{instance="a",host="cookie",reason="bypass"}', values: "0+360x120 43560+360x40"}
      - {series: 'edge_uncacheable_responses_total{instance="a",host="cookie",reason="set-cookie"}', values: "_x120 240+240x40"}
      # The origin fails.
      - {series: 'edge_requests_total{instance="a",host="errors",outcome="hit"}', values: "0+540x120 64860+60x40"}
      - {series: 'edge_requests_total{instance="a",host="errors",outcome="uri-miss"}', values: "0+60x120 7740+540x40"}
      - {series: 'edge_host_errors_total{instance="a",host="errors"}', values: "0+0x120 480+480x40"}
      # Cacheable responses miss, as after a purge.
      - {series: 'edge_requests_total{instance="a",host="purged",outcome="hit"}', values: "0+540x120 65040+240x40"}
      - {series: 'edge_requests_total{instance="a",host="purged",outcome="uri-miss"}', values: "0+60x120 7560+360x40"}
      # No alert: little traffic, a small drop, never a hit, a short drop.
      - {series: 'edge_requests_total{instance="a",host="quiet",outcome="hit"}', values: "0+30x120 3600+0x40"}
      - {series: 'edge_requests_total{instance="a",host="quiet",outcome="uri-miss"}', values: "0+0x120 30+30x40"}
      - {series: 'edge_requests_total{instance="a",host="small",outcome="hit"}', values: "0+540x120 65280+480x40"}
      - {series: 'edge_requests_total{instance="a",host="small",outcome="uri-miss"}', values: "0+60x120 7320+120x40"}
      - {series: 'edge_requests_total{instance="a",host="api",outcome="uri-miss"}', values: "0+600x120 72600+600x40"}
      - {series: 'edge_requests_total{instance="a",host="short",outcome="hit"}', values: "0+600x120 72000x4 72600+600x35"}
      - {series: 'edge_requests_total{instance="a",host="short",outcome="uri-miss"}', values: "0x120 600+600x4 3000x35"}
    promql_expr_test:
      - expr: round(edge:host_lookups:rate5m{host="api"}, 0.001)
        eval_time: 150m
        exp_samples: [{labels: '{host="api"}', value: 10}]
      - expr: round(edge:host_hits:rate5m{host="api"}, 0.001)
        eval_time: 150m
        exp_samples: [{labels: '{host="api"}', value: 0}]
      - expr: round(edge:host_uncached:rate5m{host="cookie"})
        eval_time: 150m
        exp_samples: [{labels: '{host="cookie",reason="bypass"}', value: 6}, {labels: '{host="cookie",reason="set-cookie"}', value: 4}]
      - expr: round(edge:host_misses:rate5m{host="errors"})
        eval_time: 150m
        exp_samples: [{labels: '{host="errors",reason="5xx"}', value: 8}, {labels: '{host="errors",reason="cacheable-miss"}', value: 1}]
      - expr: round(100 * edge:host_hit_ratio:drop1d{host="small"})
        eval_time: 150m
        exp_samples: [{labels: '{host="small"}', value: 8}]
      - expr: round(100 * edge:host_miss_ratio:rise1d{host="cookie",reason="bypass"}) == bool 0
        eval_time: 150m
        exp_samples: [{labels: '{host="cookie",reason="bypass"}', value: 1}]
    alert_rule_test:
      - alertname: EdgeHitRatioDropped
        eval_time: 130m
        exp_alerts: []
      - alertname: EdgeHitRatioDropped
        eval_time: 145m
        exp_alerts:
          - exp_labels: {severity: warning, host: cookie}
            exp_annotations: {summary: "the hit ratio of cookie is 34 points below that of the last day, mostly because of set-cookie"}
          - exp_labels: {severity: warning, host: errors}
            exp_annotations: {summary: "the hit ratio of errors is 67 points below that of the last day, mostly because of 5xx"}
          - exp_labels: {severity: warning, host: purged}
            exp_annotations: {summary: "the hit ratio of purged is 42 points below that of the last day, mostly because of cacheable-miss"}
  - name: quiet nights, a restart, a new host and one node of three
    interval: 1m
    input_series:
      # At night, 100 requests a second become 2. More responses expire unused, and a monitor's 0.5 stay uncacheable.
      - {series: 'edge_requests_total{instance="a",host="night",outcome="hit"}', values: "0+5700x120 684045+45x40"}
      - {series: 'edge_requests_total{instance="a",host="night",outcome="uri-miss"}', values: "0+300x120 36075+75x40"}
      - {series: 'edge_uncacheable_responses_total{instance="a",host="night",reason="no-store"}', values: "0+30x161"}
      # The same night, but a deploy adds a cookie.
      - {series: 'edge_requests_total{instance="a",host="deploy",outcome="hit"}', values: "0+5700x120 684000x40"}
      - {series: 'edge_requests_total{instance="a",host="deploy",outcome="uri-miss"}', values: "0+300x120 36120+120x40"}
      - {series: 'edge_uncacheable_responses_total{instance="a",host="deploy",reason="set-cookie"}', values: "_x121 120+120x40"}
      # The counters start again.
      - {series: 'edge_requests_total{instance="a",host="restart",outcome="hit"}', values: "0+540x120 _ 0+540x40"}
      - {series: 'edge_requests_total{instance="a",host="restart",outcome="uri-miss"}', values: "0+60x120 _ 300+60x40"}
      # The cache fills.
      - {series: 'edge_requests_total{instance="a",host="new",outcome="hit"}', values: "_x120 0+540x40"}
      - {series: 'edge_requests_total{instance="a",host="new",outcome="uri-miss"}', values: "_x110 0+600x10 6060+60x40"}
      # One node of three stores nothing.
      - {series: 'edge_requests_total{instance="a",host="third",outcome="hit"}', values: "0+600x161"}
      - {series: 'edge_requests_total{instance="b",host="third",outcome="hit"}', values: "0+600x161"}
      - {series: 'edge_requests_total{instance="c",host="third",outcome="hit"}', values: "0+600x120 72000x40"}
      - {series: 'edge_requests_total{instance="c",host="third",outcome="uri-miss"}', values: "0x120 600+600x40"}
      - {series: 'edge_uncacheable_responses_total{instance="c",host="third",reason="store-full"}', values: "_x121 600+600x40"}
    promql_expr_test:
      - expr: edge:host_miss_ratio:excess1d{host="night"} < bool 0.01
        eval_time: 145m
        exp_samples: [{labels: '{host="night"}', value: 1}]
    alert_rule_test:
      - alertname: EdgeHitRatioDropped
        eval_time: 145m
        exp_alerts:
          - exp_labels: {severity: warning, host: deploy}
            exp_annotations: {summary: "the hit ratio of deploy is 95 points below that of the last day, mostly because of set-cookie"}
          - exp_labels: {severity: warning, host: third}
            exp_annotations: {summary: "the hit ratio of third is 28 points below that of the last day, mostly because of store-full"}
  - name: alerts name the node
    interval: 1m
    input_series:
      - {series: 'up{job="edge",instance="10.0.0.3:8081"}', values: "1x4 0x60"}
      - {series: 'edge_node_info{instance="10.0.0.3:8081",node="sin-1"}', values: "1x4 stale"}
      - {series: 'edge_node_info{instance="10.0.0.1:8081",node="fra-1"}', values: "1x60"}
      - {series: 'edge_purge_converging{instance="10.0.0.1:8081"}', values: "2x60"}
      - {series: 'edge_cluster_members{instance="10.0.0.1:8081",status="dead"}', values: "2x60"}
      - {series: 'edge_cluster_member_unreachable{instance="10.0.0.1:8081",member="fra-1"}', values: "0x60"}
      - {series: 'edge_cluster_member_unreachable{instance="10.0.0.1:8081",member="sin-1"}', values: "1x40 0x20"}
      - {series: 'edge_cluster_member_unreachable{instance="10.0.0.1:8081",member="iad-1"}', values: "1x40 0x20"}
    promql_expr_test:
      - expr: count(edge:node:info)
        eval_time: 30m
        exp_samples: [{value: 2}]
    alert_rule_test:
      - alertname: EdgeDown
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, instance: "10.0.0.3:8081", job: edge}
            exp_annotations: {summary: "sin-1 does not respond on its admin listener"}
      - alertname: EdgeNodesDead
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "10.0.0.1:8081", status: dead}
            exp_annotations: {summary: "fra-1 reports 2 dead nodes; it cannot reach iad-1, sin-1"}
      - alertname: EdgePurgesNotConverging
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, instance: "10.0.0.1:8081"}
            exp_annotations: {summary: "2 purges created on fra-1 are not confirmed on all nodes; it cannot reach iad-1, sin-1"}
      - alertname: EdgeNodesDead # both are declared gone
        eval_time: 50m
        exp_alerts: []
