// Package fence uses fencing tokens to reject requests from a former leader or lock holder. A
// process that was paused, for example in a suspended virtual machine, cannot know that it has been
// replaced, but its token is lower than its successor's.
//
//	var guard fence.Guard // stored with the resource that it protects
//	...
//	if err := guard.Check(request.Token); err != nil {
//		return err // the request is from a former leader
//	}
//
// Tokens are issued by package client/session and by the commands kvorum lock, kvorum elect and
// kvorum elector. This package starts no goroutines.
//
// Tokens are revisions, so restoring a cluster from a backup must raise the revision, as kvorum
// restore and kvorum snapshot restore do by default. Otherwise a guard rejects the new leader, and
// must be reset after all previous leaders have stopped.
package fence
