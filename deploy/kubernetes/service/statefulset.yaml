# A pod that was killed returns under its name and with its volume. Purges therefore converge
# without an operator, and published sites and certificates survive the loss of all pods.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: edge}
spec:
  replicas: 3
  serviceName: edge-gossip
  podManagementPolicy: Parallel # a restarted pod needs a peer to become ready
  minReadySeconds: 10 # for the load balancer to find a new pod before the next one stops
  selector: {matchLabels: {}}
  template:
    metadata: {}
    spec:
      serviceAccountName: edge
      automountServiceAccountToken: false
      enableServiceLinks: false # the Services would add variables that begin with EDGE_
      # Longer than server.limits.drain_delay (25s from edge init) and drain_timeout (30s) together.
      terminationGracePeriodSeconds: 90
      topologySpreadConstraints:
        - {topologyKey: kubernetes.io/hostname, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app.kubernetes.io/name: edge}}}
        - {topologyKey: topology.kubernetes.io/zone, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app.kubernetes.io/name: edge}}}
      securityContext:
        runAsUser: 65532
        runAsGroup: 65532
        runAsNonRoot: true
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
        sysctls: [{name: net.ipv4.ip_unprivileged_port_start, value: "80"}]
      containers:
        - name: edge
          image: edge
          imagePullPolicy: IfNotPresent
          args: ["serve", "--config", "/etc/edge/edge.yaml"]
          env:
            - name: EDGE_NODE
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: EDGE_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: EDGE_DATA, value: /data}
            - {name: EDGE_ADMIN_LISTEN, value: ":8081"}
            - {name: EDGE_ADMIN_PUBLIC, value: "true"}
            - name: EDGE_TOKEN # for kubectl exec
              valueFrom: {secretKeyRef: {name: edge, key: admin.token}}
          ports:
            - {name: http, containerPort: 80, protocol: TCP}
            - {name: https, containerPort: 443, protocol: TCP}
            - {name: http3, containerPort: 443, protocol: UDP}
            - {name: gossip, containerPort: 7946, protocol: TCP}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
            - {name: admin, containerPort: 8081, protocol: TCP}
          # A large disk cache takes seconds to recover. SIGTERM drains, so there is no preStop.
          startupProbe: {httpGet: {path: /healthz, port: admin}, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 60}
          livenessProbe: {httpGet: {path: /healthz, port: admin}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /readyz, port: admin}, periodSeconds: 5, timeoutSeconds: 5}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: 500m, memory: 1Gi}
            limits: {memory: 1Gi}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/edge, readOnly: true}
            - {name: secret, mountPath: /etc/edge-secret, readOnly: true}
            - {name: tls, mountPath: /etc/edge-tls, readOnly: true}
      volumes:
        - {name: config, configMap: {name: edge}}
        - {name: secret, secret: {secretName: edge, defaultMode: 0440}}
        - {name: tls, secret: {secretName: edge-tls, optional: true, defaultMode: 0440}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 25Gi}} # the cache and published sites may take 10 GiB each
