package node

// problem_types.go lists the node's problems. docs/reference/problems.md is made from the list.

import (
	"strings"

	"edgecdn/admin/view"
)

// addToTable defines a type of problem. See view.ProblemType.
func addToTable(area, code, level, title, remedy string) *view.ProblemType {
	return view.Define(view.ProblemType{Code: code, Level: level, Area: area, Title: title, Remedy: remedy})
}

// Origins and streams.
var (
	endpointDown = addToTable(view.AreaOrigins, "origin-endpoint-down", view.Degraded,
		"origin NAME: NAME is down",
		"Repair the endpoint. `edge origins` shows its error.")
	endpointCheckFailed = addToTable(view.AreaOrigins, "origin-endpoint-check-failed", view.Degraded,
		"origin NAME: NAME failed its last health check",
		"Check the endpoint. After more failed checks it counts as down.")
	endpointRefusesClient = addToTable(view.AreaOrigins, "origin-endpoint-refuses-client", view.Warning,
		"origin NAME: NAME refuses one client",
		"Let the origin refuse unwanted clients with 429 or 403.")
	originLookupsFail = addToTable(view.AreaOrigins, "origin-dns-failing", view.Warning,
		"origin NAME: DNS lookups fail",
		"Check the origin's name, and the node's resolver.")
	streamDown = addToTable(view.AreaOrigins, "stream-down", view.Critical,
		"stream NAME is down",
		"Repair its endpoints. `edge streams` shows their errors.")
	streamEndpointDown = addToTable(view.AreaOrigins, "stream-endpoint-down", view.Degraded,
		"stream NAME: NAME is down",
		"Repair the endpoint. `edge streams` shows its error.")
	streamEndpointCheckFailed = addToTable(view.AreaOrigins, "stream-endpoint-check-failed", view.Degraded,
		"stream NAME: NAME failed its last health check",
		"Check the endpoint. After more failed checks it counts as down.")
	streamEndpointRefusesClient = addToTable(view.AreaOrigins, "stream-endpoint-refuses-client", view.Warning,
		"stream NAME: NAME refuses one client",
		"Look in the endpoint's log for the reason.")
	streamLookupsFail = addToTable(view.AreaOrigins, "stream-dns-failing", view.Warning,
		"stream NAME: DNS lookups fail",
		"Check the endpoints' names, and the node's resolver.")
	streamLimitReached = addToTable(view.AreaOrigins, "stream-limit-reached", view.Warning,
		"stream NAME reached limits.NAME",
		"Raise that limit of the stream.")
	bucketRejects = addToTable(view.AreaOrigins, "origin-bucket-rejects", view.Critical,
		"origin NAME: the bucket rejects requests",
		"Check the bucket's name, region and credentials, and the node's clock.")
	refreshesFail = addToTable(view.AreaOrigins, "origin-refreshes-fail", view.Degraded,
		"origin NAME: refreshes fail",
		"Look in the origin's log for the cause of its 5xx responses.")
	originOverloaded = addToTable(view.AreaOrigins, "origin-overloaded", view.Degraded,
		"origin NAME is overloaded",
		"Cache more, add capacity, or set the origin's `tickets: true`.")
	requestsPileUp = addToTable(view.AreaOrigins, "origin-requests-pile-up", view.Warning,
		"origin NAME: requests pile up",
		"Set the origin's `concurrency` to its number of workers.")
	ownerSuspended = addToTable(view.AreaOrigins, "owner-fetch-failed", view.Warning,
		"node NAME failed to fetch from origin NAME",
		"Check the network from that node to the origin.")
	shieldMissing = addToTable(view.AreaOrigins, "origin-shield-missing", view.Warning,
		"origin NAME has no shield",
		"Return a node of that PoP to service, or correct the origin's `shield`.")
)

// The node.
var (
	outOfService = addToTable(view.AreaNodes, "node-out-of-service", view.Critical,
		"the node is out of service",
		"The node's log says which of its own checks fails.")
	startedAfterCrash = addToTable(view.AreaNodes, "node-crashed", view.Warning,
		"the node started after a crash",
		"Look for the cause in the system's log.")
	reloadRefused = addToTable(view.AreaNodes, "reload-refused", view.Warning,
		"the last reload was refused",
		"Correct what `edge check` reports, and run `edge reload`.")
	diskNotServing = addToTable(view.AreaNodes, "cache-disk-not-serving", view.Degraded,
		"disk NAME is NAME",
		"Check the disk, and the directory's permissions.")
	dataDiskStalled = addToTable(view.AreaNodes, "data-disk-stalled", view.Degraded,
		"the data directory's disk does not respond",
		"Check whether the disk is frozen or overloaded.")
	historyUnwritable = addToTable(view.AreaNodes, "history-unwritable", view.Warning,
		"cannot write the history",
		"Check the data directory's disk.")
	// Only histories of release 0.12 have this problem.
	_ = addToTable(view.AreaNodes, "images-unusable", view.Warning,
		"cache.images has no effect",
		"None: only the history of release 0.12 has this problem.")
	// Only histories and nodes of releases before 0.14 have this problem.
	_ = addToTable(view.AreaNodes, "memory-reserve-admitted", view.Warning,
		"requests run in the reserve: memory is low",
		"Upgrade the node: only releases before 0.14 have a reserve.")
	logsLate = addToTable(view.AreaNodes, "access-logs-late", view.Warning,
		"access logs for NAME are late",
		"Repair the destination, or the network to it.")
	logsRefused = addToTable(view.AreaNodes, "access-logs-not-accepted", view.Warning,
		"access logs for NAME are refused",
		"Correct the setting that the answer names. The logs wait meanwhile.")
	logLinesDropped = addToTable(view.AreaNodes, "access-log-refused", view.Warning,
		"access logs for NAME are dropped: it answers 400 or 413",
		"Let the collector accept the lines that its answer describes.")
	bandwidthTooLow = addToTable(view.AreaNodes, "bandwidth-setting-too-low", view.Warning,
		"server.limits.bandwidth is too low",
		"Set the key to the uplink's real rate.")
	uplinkFull = addToTable(view.AreaNodes, "uplink-full", view.Warning,
		"the uplink is full",
		"Add nodes or bandwidth.")
)

// The cluster and DNS.
var (
	nodeIsolated = addToTable(view.AreaNodes, "node-isolated", view.Degraded,
		"this node reaches no other node",
		"Check TCP and UDP to and from its cluster address.")
	nodeUnreachable = addToTable(view.AreaNodes, "node-unreachable", view.Degraded,
		"node NAME is unreachable",
		"Start the node or repair its network. If it will not return, run `edge nodes gone`.")
	goneNodeRuns = addToTable(view.AreaNodes, "node-gone-but-running", view.Degraded,
		"node NAME is running, but was declared gone",
		"Stop the node, or run `edge nodes in`.")
	nodeOutdated = addToTable(view.AreaNodes, "node-outdated", view.Degraded,
		"node NAME runs a release that is too old",
		"Upgrade the node, one release at a time.")
	clockDiffers = addToTable(view.AreaNodes, "clock-differs", view.Warning,
		"the clock differs from other nodes",
		"Check NTP.")
	publicAddressLost = addToTable(view.AreaNodes, "public-address-unreachable", view.Critical,
		"node NAME: its public address NAME cannot be reached",
		"Check its firewall. If visitors cannot reach it either, run `edge nodes out`.")
	publicAddressesLost = addToTable(view.AreaNodes, "public-addresses-unreachable", view.Critical,
		"node NAME cannot reach most other nodes' public addresses",
		"Check that node's own network, and then the firewalls of the others.")
	coordinateMissing = addToTable(view.AreaNodes, "place-incomplete", view.Warning,
		"node NAME has no cluster.place.NAME",
		"Set both `lat` and `lon`.")
	steeringImprecise = addToTable(view.AreaNodes, "dns-steering", view.Warning,
		"DNS: NAME",
		"Supply what the problem names. `edge locate` shows the effect on a client.")
	nameWithoutAddress = addToTable(view.AreaNodes, "dns-no-address", view.Critical,
		"DNS has no address for NAME",
		"Check `edge nodes`, and the name's `sites`.")
	nameOnFallback = addToTable(view.AreaNodes, "dns-when-down", view.Warning,
		"DNS answers for NAME come from when_down",
		"Check `edge nodes`, and the name's `sites`.")
)

// Purges and published sites.
var (
	cacheFenced = addToTable(view.AreaNodes, "cache-fenced", view.Degraded,
		"older cached responses are not served",
		"Let the node reach the others, so that it catches up on purges.")
	purgeLogLost = addToTable(view.AreaNodes, "purge-log-lost", view.Warning,
		"the purge log was damaged, so the cache was emptied",
		"Check the data directory's disk.")
	purgeLogDamaged = addToTable(view.AreaNodes, "purge-log-damaged", view.Warning,
		"the purge log is damaged",
		"Check the data directory's disk.")
	dataFileDamaged = addToTable(view.AreaNodes, "data-file-damaged", view.Warning,
		"a damaged file has invalidated the cache",
		"Check the data directory's disk.")
	siteIncomplete = addToTable(view.AreaNodes, "site-incomplete", view.Degraded,
		"the published site NAME is incomplete",
		"Let the node reach the others, or publish again.")
	siteConflict = addToTable(view.AreaNodes, "site-conflict", view.Warning,
		"version NAME of the published site NAME lost to a concurrent change",
		"Publish again, or choose a version with `edge publish --rollback --to`.")
)

// Certificates.
var (
	certificateExpired = addToTable(view.AreaNodes, "certificate-expired", view.Critical,
		"the certificate for NAME has expired",
		"Replace the certificate.")
	certificateExpiring = addToTable(view.AreaNodes, "certificate-expiring", view.Warning,
		"the certificate for NAME expires soon",
		"Replace the certificate.")
	certificateLost = addToTable(view.AreaNodes, "certificate-lost", view.Critical,
		"no certificate covers NAME any more",
		"Restore the certificate. If the loss is intended, run `edge restart`.")
	adminTLSUnreadable = addToTable(view.AreaNodes, "admin-tls-unreadable", view.Warning,
		"cannot reload admin.tls",
		"Correct the files that `admin.tls` names.")
	acmeCertificateMissing = addToTable(view.AreaNodes, "acme-certificate-missing", view.Critical,
		"no ACME certificate for NAME",
		"`edge certs` shows the CA's error.")
	acmeRenewalFails = addToTable(view.AreaNodes, "acme-renewal-failing", view.Warning,
		"cannot renew the certificate for NAME",
		"`edge certs` shows the CA's error.")
	acmeOnDemandFails = addToTable(view.AreaNodes, "acme-on-demand-failing", view.Warning,
		"certificates on demand are failing",
		"Remove the cause that the problem names.")
	revocationsPending = addToTable(view.AreaNodes, "acme-revocations-pending", view.Warning,
		"revocations are pending",
		"Let the node reach the CA before you restart it.")
	acmeUnsaved = addToTable(view.AreaNodes, "acme-certificates-unsaved", view.Degraded,
		"ACME certificates cannot be saved",
		"Check the data directory's disk.")
)

// limitProblemTypes has a type for each limit. Its code is made of the metric and the label, which are stable too.
var limitProblemTypes = func() map[*limit]*view.ProblemType {
	types := map[*limit]*view.ProblemType{}
	for i := range monitoredLimits {
		l := &monitoredLimits[i]
		name := strings.TrimSuffix(strings.TrimPrefix(l.metric, "edge_"), "_total")
		code := strings.ReplaceAll(strings.TrimSuffix(name+"_"+l.labelValue, "_"), "_", "-")
		types[l] = addToTable(view.AreaNodes, code, view.Warning, l.description, l.remedy)
	}
	return types
}()

// The files of sites.
var (
	includesChanged = addToTable(view.AreaNodes, "included-files-changed", view.Warning,
		"included files differ from the loaded ones",
		"Run `edge reload` when the files are complete. A restart would load them too.")
	siteFileUnusable = addToTable(view.AreaNodes, "site-file-unusable", view.Critical,
		"cannot use NAME",
		"Restore the file or folder, and run `edge reload`.")
	siteFileReplaced = addToTable(view.AreaNodes, "site-file-substituted", view.Warning,
		"other content stands in for NAME",
		"Restore the file, and run `edge reload`. The next process will not have its last content.")
)
