# One node on each machine labelled edge=true. With host networking, DNS can steer clients
# to a machine, and QUIC connections keep their path.
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: edge}
spec:
  selector: {matchLabels: {}}
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: 1}
  minReadySeconds: 10
  template:
    metadata: {}
    spec:
      serviceAccountName: edge
      automountServiceAccountToken: false
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      nodeSelector: {edge: "true"}
      # Longer than server.limits.drain_delay (25s from edge init) and drain_timeout (30s) together.
      terminationGracePeriodSeconds: 90
      securityContext:
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        # Runtimes drop the capabilities of non-root users, so this lets every user bind ports
        # from 53 up. It also gives the data directory, which kubelet creates as root, to the
        # node's user, raises the UDP buffers to the 7 MiB that QUIC needs, and lets TCP probe the MTU.
        - name: machine
          image: busybox:1.37
          command:
            - sh
            - -ec
            - |
              chown 65532:65532 /data
              sysctl -w net.ipv4.ip_unprivileged_port_start=53
              sysctl -w net.core.rmem_max=7500000 net.core.wmem_max=7500000 net.core.somaxconn=4096 ||
                echo "QUIC will lose packets in bursts: the machine's limits of UDP buffers stay as they are"
              sysctl -w net.ipv4.tcp_mtu_probing=1 ||
                echo "a tunnel that drops large packets will stall requests between nodes"
          securityContext: {privileged: true, runAsUser: 0}
          resources: {requests: {cpu: 10m, memory: 8Mi}, limits: {memory: 16Mi}}
          volumeMounts:
            - {name: data, mountPath: /data}
      containers:
        - name: edge
          image: edge
          args: ["serve", "--config", "/etc/edge/edge.yaml"]
          env:
            - name: EDGE_NODE
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: EDGE_HOST_IP # for cluster.public
              valueFrom: {fieldRef: {fieldPath: status.hostIP}}
            - name: EDGE_DATA
              value: /data
            - name: EDGE_TOKEN # for commands in this container, such as preStop's
              valueFrom: {secretKeyRef: {name: edge, key: admin.token}}
          ports:
            - {name: http, containerPort: 80, protocol: TCP}
            - {name: https, containerPort: 443, protocol: TCP}
            - {name: http3, containerPort: 443, protocol: UDP}
            - {name: dns, containerPort: 53, protocol: UDP}
            - {name: dns-tcp, containerPort: 53, protocol: TCP}
            - {name: gossip, containerPort: 7946, protocol: TCP}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
            - {name: admin, containerPort: 8081, protocol: TCP} # on loopback, unless edge.yaml opens it
          # A large disk cache takes seconds to recover. A draining node counts as alive.
          startupProbe:
            exec: {command: ["/edge", "healthcheck"]}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 60
          livenessProbe:
            exec: {command: ["/edge", "healthcheck"]}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            exec: {command: ["/edge", "healthcheck", "--ready"]}
            periodSeconds: 5
            timeoutSeconds: 5
          lifecycle:
            preStop: {exec: {command: ["/edge", "drain"]}}
          securityContext:
            runAsUser: 65532
            runAsGroup: 65532
            runAsNonRoot: true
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
        - name: data
          hostPath: {path: /var/lib/edge, type: DirectoryOrCreate}
        - name: config
          configMap: {name: edge}
        - name: secret
          secret: {secretName: edge, defaultMode: 0440}
        - name: tls
          secret: {secretName: edge-tls, optional: true, defaultMode: 0440}
