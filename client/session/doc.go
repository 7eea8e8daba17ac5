// Package session provides leases with automatic keep-alive, and distributed locks and leader
// election built on them. They interoperate with kvorum lock, kvorum elect, etcdctl and etcd's
// concurrency package.
//
//	s, err := session.Open(ctx, c, session.Config{TTL: 10 * time.Second})
//	...
//	defer s.Close()
//	lock, err := s.Lock(ctx, "nightly-backup")
//	...
//	// lock.Token is the fencing token. The protected resource should reject lower ones.
//	err = lock.Leave(ctx)
//
// A lock is a queue of keys under a common prefix, each attached to its owner's lease. The key with
// the lowest create revision holds the lock. An election is the same queue with a value in each
// key.
//
// [Session.Done] is closed when the lease may have expired. The deadline is measured on the local
// monotonic clock from the moment the last successful renewal was sent, so it passes before another
// client can acquire the lock. [Config.Notice] moves it earlier to leave time for stopping work. A
// process that is paused, by a debugger or a suspended machine, notices within half a second after
// it resumes. A hypervisor can also hide a pause from all clocks. Use the fencing token to protect
// operations that require mutual exclusion.
//
// A request that has timed out may still be applied. After such a request, the session watches its
// key, and deletes the key if no caller has received it. See also [Session.Lease].
//
// Each session runs three goroutines, and one for each watched key. Close waits for them to exit.
package session
