// Package netutil has the parts of networking that the standard library lacks.
//
// # Addresses
//
// ParseURLs and ParseCluster read listen URLs, advertise URLs and member lists in etcd's syntax.
// Their errors point out common mistakes, such as an IPv6 address without brackets. They perform no
// DNS lookups.
//
// # Connections
//
// Reset and ResetOnClose end a connection with an error, where a regular close would pass for the
// end of a response.
//
// # DNS
//
// A Resolver resolves and dials host names for callers whose timeouts are shorter than a slow DNS
// lookup.
//
// While the first name server is down, every lookup takes five seconds or more. A caller that gives
// up sooner and retries would never get a result. Here, a lookup continues in its own goroutine
// after its caller has gone, and the next attempt uses its result. Every call still starts or joins
// a lookup, so an earlier result is used only while DNS is slow.
//
// # Probes
//
// A Prober tests the network path to a peer port: whether a new connection can be opened, whether
// large packets arrive, and how far the peer's clock differs. Running members, starting members,
// "kvorum check network" and "kvorum migrate check" all use it.
//
// A probe is an HTTP request with a large header, and the peer's clock is the Date of the response.
// It therefore works with etcd and with every release of Kvorum. It tests large packets only in the
// direction of the peer, whose own probe covers the other direction.
//
// A timeout alone proves nothing, because the peer may be busy or frozen. Such a peer yields
// Inconclusive, and a slow response makes the clock reading less precise instead of wrong.
//
// # Browsers
//
// An OriginPolicy keeps web pages of other sites from using a listener through a visitor's browser.
//
// It covers two attacks. In a cross-origin request, a page sends a request to the listener's own
// address; CORS headers only hide the response, so the request itself has to be rejected. In DNS
// rebinding, a page points its own host name at a loopback address, which makes the request
// same-origin; only the Host header gives it away.
//
// Clients that are not browsers are never affected.
package netutil
