// Package fairness keeps one client from starving the others, and enforces rate limits by user.
//
// The requests of one user, or of one host without authentication, form a flow. Every
// request has a cost, where 1 is a small put. Normally the Scheduler only measures each flow's cost
// per second, and admits requests at once. A fair queue in front of the member would not be enough:
// a flood that saturates the CPUs delays the other clients in the kernel, in the Go scheduler and
// on other members, however the requests are ordered. The Scheduler therefore watches the latency
// of the light flows. When that latency stays far above its value on an idle cluster, it limits
// every flow to the same cost per second, the share, and queues the excess. The share then follows
// the light flows' latency: it falls after a slow request and rises otherwise (controller.go).
//
// The share never falls below a floor that depends on the other flows, so a lone flow and equal
// flows are never limited. Members exchange Reports, because the flood and the light flow may be
// on different members. The members of logical clusters share the Scheduler of their machine, since
// they compete for its CPUs and its disk, and only the root's members exchange Reports.
//
// All methods take the time as an argument, so tests call them by hand. Run is the only goroutine;
// it calls Tick and sleeps while there are no flows. The package knows nothing about keys or RPCs.
package fairness
