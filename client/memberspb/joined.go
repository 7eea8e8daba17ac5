package memberspb

// A member that has not joined its cluster since it started rejects clients. Package client
// identifies itself with these values so that it can fail over without reconnecting, and can still
// use such a member as a last resort.
const (
	// UserAgentFailover is the user agent prefix of a client that has several endpoints. A member
	// that has not joined rejects such a client's requests with Unavailable and NotJoinedMessage,
	// without executing them. So does a member that has long been without a leader.
	UserAgentFailover = "kvorum-client/failover"
	// UserAgentDirect is the user agent prefix of a client that has one endpoint. Even a member
	// that has not joined serves such a client.
	UserAgentDirect = "kvorum-client/direct"
	// LastResortKey is in the metadata of a request that the member must serve because the
	// client has tried all other endpoints.
	LastResortKey = "kvorum-last-resort"
	// NotJoinedMessage is the error message with which a member that has not joined its cluster
	// rejects a request.
	NotJoinedMessage = "etcdserver: no leader: this member has not joined its cluster since it " +
		"started; use another member, and check this member's log"
)
