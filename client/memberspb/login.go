package memberspb

// Issuing a token requires a quorum, but a member can verify a password on its own.
const (
	// LocalLoginKey is in the metadata of an Authenticate request that precedes a request that
	// needs no quorum. etcd and releases up to 0.3.0 ignore it.
	LocalLoginKey = "kvorum-local-login"
	// SendPassword is what a member without a leader then returns in place of a token. The client
	// sends its request with HTTP Basic credentials as the token.
	SendPassword = "send-password"
)
