// Package origin is the client for origins: it sends a request to the origin that its route
// names. It handles retries and timeouts, and validates the origin's response. The cache
// decides whether a request is sent at all.
//
// A request passes through these layers. Those in brackets apply only if they are configured.
//
//	Transport.Forward                finds the origin by name
//	[upstream.tryPaths]              requests the paths of the try list in turn
//	upstream.dispatch                chooses between a directory, a bucket and a server
//	[upstream.getObject]             signs the request for a bucket
//	[upstream.followCookie]          reads and sets the affinity cookie
//	upstream.retry                   picks an endpoint for each attempt, and backs off between them
//	[call.hedged]                    races a second attempt against a slow one
//	call.attemptEndpoint             reports an attempt's latency and outcome to the pool
//	endpoint.selectProtocol          chooses HTTP/1.1 or HTTP/2
//	h1Client.useConnection           takes a connection, and another if that one was closed
//	h1Transaction.sendAndReadHeader  sets the deadlines, and parses the response header
//	h1Conn.writeThenRead             writes to the socket and waits for the first bytes
//
// Over HTTP/2, h2Client.openStream (timeouts), h2Client.useConnection and net/http replace the last
// three. Fallbacks to other origins are above all these layers, in package proxy.
package origin
