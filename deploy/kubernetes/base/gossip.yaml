# The DNS name for node discovery. It includes pods that are not ready, because a node
# becomes ready only after it has found the others.
apiVersion: v1
kind: Service
metadata: {name: edge-gossip}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {}
  ports:
    - {name: gossip, port: 7946, protocol: TCP}
    - {name: gossip-udp, port: 7946, protocol: UDP}
