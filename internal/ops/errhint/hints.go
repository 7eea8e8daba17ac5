package errhint

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/session"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

// requestHints maps etcd errors that any request can return to remedies. The hints for membership
// changes are in member.go.
var requestHints = []struct {
	err  error
	hint string
}{
	{
		rpctypes.ErrGRPCUserEmpty,
		"authentication is enabled: pass --user NAME or set KVORUM_USER (a client certificate " +
			"identifies the user only if the members run with --client-cert-auth)",
	},
	{rpctypes.ErrGRPCAuthFailed, "check --user and --password"},
	{
		rpctypes.ErrGRPCPermissionDenied,
		"grant the user a role with this permission (kvorum role add, kvorum role " +
			"grant-permission, kvorum user grant-role); managing users, members, quotas, " +
			"snapshots and compaction requires the root role (--user root)",
	},
	{
		rpctypes.ErrGRPCNoSpace,
		"the storage quota is exhausted: " + raiseQuota + ", or delete keys and " + compact +
			"; then run kvorum alarm disarm if status shows an alarm",
	},
	{rpctypes.ErrGRPCRootUserNotExist, "create the user with kvorum user add root"},
	{rpctypes.ErrGRPCRootRoleNotExist, "grant the role with kvorum user grant-role root root"},
	{rpctypes.ErrGRPCCorrupt, "identify the inconsistent member with kvorum alarm list and " +
		"kvorum hashkv"},
	{rpctypes.ErrGRPCNoLeader, "run \"kvorum status\" to find unreachable members"},
	{rpctypes.ErrGRPCNotLeader, "run \"kvorum leader\" to find the leader"},
	{rpctypes.ErrGRPCLeaderChanged, "retry the request; \"kvorum leader\" shows the new leader"},
	{rpctypes.ErrGRPCBadLeaderTransferee, "choose a voting member from \"kvorum member list\""},
	{rpctypes.ErrGRPCTimeoutDueToLeaderFail, "the request may have been applied: check before " +
		"retrying, and run \"kvorum status\" to check the members"},
	{
		rpctypes.ErrGRPCTimeoutDueToConnectionLost,
		"the request may have been applied: check before retrying, and run \"kvorum status\" to " +
			"check the members",
	},
	{
		rpctypes.ErrGRPCTimeout,
		"the request may have been applied: check before retrying, and run \"kvorum status\" to " +
			"find unreachable members",
	},
	{rpctypes.ErrGRPCStopped, "retry the request, or use another member with --endpoints"},
	{
		rpctypes.ErrGRPCRequestTooManyRequests,
		"retry later: \"kvorum top\" shows throttled clients, \"kvorum status\" shows lagging " +
			"members, and the server log reports a failing audit log",
	},
	{
		rpctypes.ErrGRPCRequestTooLarge,
		"split the request, or start the members with a larger --max-request-bytes",
	},
	{rpctypes.ErrGRPCTooManyOps,
		"split the transaction, or start the members with a larger --max-txn-ops"},
	{
		rpctypes.ErrGRPCCompacted,
		"request a newer revision, or omit the revision: " +
			"kvorum status -o json shows the current revision",
	},
	{rpctypes.ErrGRPCFutureRev, "kvorum status -o json shows the current revision"},
	{rpctypes.ErrGRPCLeaseNotFound, "list the active leases with kvorum lease list"},
	{
		rpctypes.ErrGRPCLeaseExist,
		"let the cluster choose the ID, or list the IDs in use with kvorum lease list",
	},
	{rpctypes.ErrGRPCInvalidAuthToken, "authenticate again with --user NAME:PASSWORD"},
	{rpctypes.ErrGRPCAuthNotEnabled,
		"omit --user, or enable authentication with kvorum auth enable"},
	{
		rpctypes.ErrGRPCUserAlreadyExist,
		"list the users with kvorum user list; change a password with kvorum user passwd",
	},
	{
		rpctypes.ErrGRPCRoleAlreadyExist,
		"list the roles with kvorum role list; add a permission with kvorum role grant-permission",
	},
	{rpctypes.ErrGRPCRoleNotGranted, "list the user's roles with kvorum user get NAME"},
	{rpctypes.ErrGRPCPermissionNotGranted, "list the role's permissions with kvorum role get NAME"},
	{
		rpctypes.ErrGRPCInvalidAuthMgmt,
		"the root user and the root role are required while authentication is enabled: first run " +
			"kvorum auth disable",
	},
	{rpctypes.ErrGRPCUserNotFound, "list the users with kvorum user list"},
	{rpctypes.ErrGRPCRoleNotFound, "list the roles with kvorum role list"},
	{rpctypes.ErrGRPCNotSupportedForLearner,
		"send the request to a voting member: see kvorum member list"},
}

// handshakeHints maps the errors of a TLS handshake to remedies. The first match applies.
var handshakeHints = []struct {
	matches func(error) bool
	hint    string
}{
	{is(tlsconfig.ErrExpired), "renew the certificate, or pass a valid one with --cert and --key" +
		renewHint},
	{
		as(func(e x509.HostnameError) bool {
			return len(e.Certificate.DNSNames)+len(e.Certificate.IPAddresses) == 0
		}),
		"the member's certificate must list its address as a SAN (--insecure-skip-tls-verify " +
			"disables verification)",
	},
	{as[x509.HostnameError](nil), "use a name from the member's certificate in --endpoints"},
	{
		as(func(e x509.CertificateInvalidError) bool { return e.Reason == x509.Expired }),
		"renew the member's certificate, or correct this machine's clock" + renewHint,
	},
	{
		as[*tls.CertificateVerificationError](nil),
		"pass the CA certificate with --cacert FILE; it must be the CA that signed the member's " +
			"certificate (--insecure-skip-tls-verify disables verification)",
	},
	{as(net.Error.Timeout), unresponsiveHint},
	{is(net.ErrClosed), unresponsiveHint},
	{as[tls.RecordHeaderError](nil), plaintextHint},
	{is(io.EOF), plaintextHint},
	{as(func(e *net.OpError) bool { return e.Op == "read" || e.Op == "write" }), plaintextHint},
}

func is(target error) func(error) bool {
	return func(err error) bool { return errors.Is(err, target) }
}

// as matches the errors of one type that meet a condition, which may be nil.
func as[E error](condition func(E) bool) func(error) bool {
	return func(err error) bool {
		e, found := errors.AsType[E](err)
		return found && (condition == nil || condition(e))
	}
}

// transportHints is like handshakeHints for later errors, of which gRPC passes on only the text.
var transportHints = []struct {
	tls        bool
	part, hint string
}{
	{true, closedLocally, unresponsiveHint},
	{false, closedLocally, unresponsiveHint},
	// A member rejects a client certificate only after the client has completed its part of the
	// handshake and started to write. The client may therefore see only a broken connection.
	{true, "remote error: tls", clientCertHint},
	{true, "broken pipe", clientCertHint},
	{true, "connection reset", clientCertHint},
	{true, "server preface", clientCertHint},
	{false, "looked like an HTTP/1.1 header", httpOnlyHint},
	{false, "server preface", closedHint},
	{false, "connection reset", closedHint},
	{false, "broken pipe", closedHint},
}

const (
	renewHint      = "; kvorum init can renew the ones that it issued; do not restart the members"
	plaintextHint  = "this endpoint does not use TLS: use http://"
	clientCertHint = "unless it is still starting, the member may have rejected the client " +
		"certificate: pass one from a CA that it trusts with --cert FILE and --key FILE; " +
		"if this is a peer URL, use one of the " +
		"member's --listen-client-urls instead. A trusted certificate is also rejected if its " +
		"extended key usage lacks clientAuth, if it is revoked or if the member's revocation " +
		"list is unusable; the member logs the reason (" + connectionLimitHint + ")"
	closedHint = "this endpoint may require TLS: try https:// (" + connectionLimitHint + "); " +
		"for the port of a logical cluster, check its state with \"kvorum cluster list\""
	httpOnlyHint = "this port serves only HTTP/1, like that of raftexample: pass one of the " +
		"member's --listen-client-urls to --endpoints"
	// A member closes connections beyond its limit without a response.
	connectionLimitHint = "if the member logs \"refused new connections\", it has too many " +
		"clients: close idle connections"
	timeoutHint = "run \"kvorum status\" to find unreachable members, or increase --timeout"
	// closedLocally appears in the error for a connection that the client closed because the member
	// never responded.
	closedLocally    = "use of closed network connection"
	unresponsiveHint = "the member accepts connections but does not respond: it may be paused or " +
		"overloaded; check its log; try other members with --endpoints"
)

const noLeaderHint = ": the member is running, but has no leader: start the other members, or " +
	"specify them with --endpoints (a login with a password needs a quorum, but a client " +
	"certificate does not)"

// NoCluster is the remedy if nothing suggests that a member is running.
const NoCluster = ": start the members, or specify them with --endpoints or by loading " +
	"admin.env (for development, `kvorum up` starts a local cluster)"

// For returns a remedy for err, starting with ": ", or "" if there is none.
func For(err error) string {
	if errors.Is(err, session.ErrLost) {
		return forLost(err)
	}
	if advice := diskerr.Of(err).Advice(); advice != "" && !strings.Contains(err.Error(), advice) {
		return ": " + advice
	}
	if unreachable := (*client.UnreachableError)(nil); errors.As(err, &unreachable) {
		for _, c := range unreachable.Causes {
			for _, a := range handshakeHints {
				if c.TLS && a.matches(c.Err) {
					return ": " + progname.Adapt(a.hint)
				}
			}
			for _, a := range transportHints {
				if a.tls == c.TLS && strings.Contains(status.Convert(c.Err).Message(), a.part) {
					return ": " + progname.Adapt(a.hint)
				}
			}
		}
		for _, c := range unreachable.Causes {
			if strings.Contains(status.Convert(c.Err).Message(), "no leader") {
				return progname.Adapt(noLeaderHint)
			}
			if status.Code(c.Err) == codes.DeadlineExceeded { // for example, during the login
				return ": a member may be unreachable, still starting or without a leader: try " +
					"other members with --endpoints, or increase --timeout"
			}
		}
		return progname.Adapt(NoCluster)
	}
	if s, ok := status.FromError(err); ok && err != nil {
		if s.Code() == codes.Unimplemented && strings.Contains(s.Message(),
			"unknown service etcdserverpb.") {
			return progname.Adapt(": this is a peer URL: pass a client URL (the member's " +
				"--listen-client-urls) to --endpoints; for an application built on package host, " +
				"use `kvorum raftadmin`")
		}
		if s.Code() == codes.Unimplemented &&
			(strings.HasSuffix(s.Message(), "kvorum.v1.History") ||
				strings.HasSuffix(s.Message(), "kvorum.v1.Witnesses") ||
				strings.HasSuffix(s.Message(), "kvorum.v1.Quotas")) {
			return ": this member runs etcd: specify a member that runs Kvorum with --endpoints"
		}
		if s.Code() == codes.Unimplemented && strings.HasSuffix(s.Message(), "kvorum.v1.Sizes") {
			return ": this member runs etcd, or Kvorum 0.7.0 or older: upgrade it, or specify a " +
				"newer member with --endpoints"
		}
		if hint := forQuota(s); hint != "" {
			return hint
		}
		for _, a := range requestHints {
			if strings.HasSuffix(s.Message(), status.Convert(a.err).Message()) {
				return ": " + progname.Adapt(a.hint)
			}
		}
		if s.Code() == codes.DeadlineExceeded {
			return ": " + progname.Adapt(timeoutHint)
		}
	}
	return ""
}

// forLost returns the remedy for a lost session.
func forLost(err error) string {
	if errors.Is(err, session.ErrNoLease) {
		return ""
	}
	for _, a := range requestHints { // the members may have rejected the keep-alive
		if status.Code(a.err) != codes.Unavailable &&
			strings.Contains(err.Error(), status.Convert(a.err).Message()) {
			return ": " + progname.Adapt(a.hint)
		}
	}
	return ": increase --ttl to tolerate longer outages"
}

// Line returns err and its remedy as one line.
func Line(err error) string { return textutil.OneLine(err.Error() + For(err)) }

// Texts returns the remedies in the tables of For and Member, so that tests can check them.
func Texts() []string {
	out := []string{timeoutHint, quotaHint, historyHint}
	for _, a := range requestHints {
		out = append(out, a.hint)
	}
	for _, a := range handshakeHints {
		out = append(out, a.hint)
	}
	for _, a := range transportHints {
		out = append(out, a.hint)
	}
	for _, a := range memberHints {
		out = append(out, a.hint)
	}
	return out
}
