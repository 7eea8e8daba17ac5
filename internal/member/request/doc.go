// Package request is the path that every read, write and keep-alive takes through a member. A
// Pipeline admits a request, authorizes it, and proposes it or waits for a read index. It then
// reports the result to the admission controller, the traffic history and the audit log.
//
//	Put:   API -> Begin -> engine.Submit => store.Apply -> Finish -> API
//	Range: API -> Begin -> engine.BeginRead => Finish -> store.Range -> API
//
// A request runs on its caller's goroutine. Administrative operations, which the services
// implement, are authorized and audited by a Guard.
package request
