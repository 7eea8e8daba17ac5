package etcdapply

import (
	"encoding/base64"
	"errors"
	"fmt"
	"math"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/util/wire"
)

// ErrAmbiguous describes a request whose outcome depends on etcd's patch release, which etcd
// does not record in its data directory.
var ErrAmbiguous = errors.New("the outcome depends on etcd's patch version")

// State is the state machine just before the request that is being resolved.
type State interface {
	Auth() *auth.State
	AttachedKeys(lease int64) []string
	Alarms(kind pb.AlarmType) []*pb.AlarmMember
	// Compacted reports whether the key space has ever been compacted.
	Compacted() bool
}

// Options describe the etcd that wrote the log.
type Options struct {
	// ClusterVersion is etcd's cluster version, such as "3.5.0", or "" if it is unknown.
	ClusterVersion string
	// Version is etcd's exact version, such as "3.5.21", or "" if it is unknown.
	Version string
	// MinLeaseTTL is etcd's minimum lease TTL in seconds. Shorter TTLs are raised to it.
	MinLeaseTTL int64
	// PersistsCheckpoints is set if etcd stores lease checkpoints, as 3.6 and later always do.
	PersistsCheckpoints bool
	// Logins keeps Authenticate requests, so that tokens are valid on this member too.
	Logins bool
}

// Resolver resolves the requests of one log, in order. The caller applies each resulting
// command to the State before it resolves the next request.
type Resolver struct {
	opts    Options
	state   State
	servers []*server
}

// NewResolver returns a Resolver for the log that follows state.
func NewResolver(state State, opts Options) (*Resolver, error) {
	releases, err := candidates(opts.ClusterVersion, opts.Version)
	r := &Resolver{opts: opts, state: state}
	for _, release := range releases {
		s := &server{release: release, state: state}
		s.loadAlarms()
		r.servers = append(r.servers, s)
	}
	return r, err
}

// Decision is etcd's decision on a request.
type Decision struct {
	// Command is the request as a command for the store. It is nil if etcd rejects the
	// request, or if the request changes nothing.
	Command []byte
	// Ambiguous wraps ErrAmbiguous if only some of the possible releases apply Command.
	Ambiguous error
	// Rejection is the error that etcd returns for a request that it rejects.
	Rejection error
	// FailedRead holds, for the success and the failure branch of a transaction, the error of a
	// read that does not keep the transaction from being applied. The response is not valid if the
	// branch is taken. Only ResolveWithReads sets it.
	FailedRead [2]error
}

// Resolve decides a request. It does not modify req.
func (r *Resolver) Resolve(req *pb.InternalRaftRequest) (Decision, error) {
	return r.resolve(req, nil)
}

// ResolveWithReads is like Resolve, for a request whose response a client is waiting for. The
// command for a transaction keeps all reads, and has the same effect as the one from Resolve.
// checkRevision returns the error of a read at a positive revision.
func (r *Resolver) ResolveWithReads(
	req *pb.InternalRaftRequest, checkRevision func(int64) error,
) (Decision, error) {
	return r.resolve(req, checkRevision)
}

func (r *Resolver) resolve(
	req *pb.InternalRaftRequest, checkRevision func(int64) error,
) (Decision, error) {
	withReads := checkRevision != nil
	var d Decision
	if login := req.Authenticate; login != nil && r.opts.Logins {
		var err error
		d.Command, err = r.encode(&pb.InternalRaftRequest{
			Authenticate: &pb.InternalAuthenticateRequest{
				Name: login.Name, SimpleToken: login.SimpleToken,
			},
		}, false)
		return d, err
	}
	var accepted *pb.InternalRaftRequest
	var accepts, rejects *server
	for _, s := range r.servers {
		switch seen := s.withoutNeedlessReads(req); {
		case !s.accepts(seen):
			rejects = s
		case accepts == nil:
			accepts, accepted = s, seen
		case !proto.Equal(seen, accepted):
			rejects = s // may fail because of a read that only this release executes
		}
	}
	if accepts == nil {
		d.Rejection = rejects.reason(req)
		return d, nil
	}
	if rejects != nil {
		d.Ambiguous = fmt.Errorf("%w: etcd %s applies the request, and etcd %s rejects it",
			ErrAmbiguous, accepts.release, rejects.release)
	}
	if req.LeaseCheckpoint != nil && !r.opts.PersistsCheckpoints &&
		(accepts.minor < 6 || PredatesCheckpoints(r.opts.ClusterVersion)) {
		// Members that have applied it keep no trace of it in their database. It still clears a
		// checkpoint from before a downgrade, which would otherwise shorten the lease.
		accepted = proto.CloneOf(accepted)
		for _, c := range accepted.LeaseCheckpoint.Checkpoints {
			c.Remaining_TTL = 0
		}
	}
	if withReads && req.Txn != nil && accepted != req {
		accepted = accepts.withHarmlessReads(req, checkRevision, &d)
	}
	var err error
	d.Command, err = r.encode(accepted, withReads)
	return d, err
}

// PredatesCheckpoints reports whether a cluster version is older than 3.6, from which on etcd
// always stores lease checkpoints.
func PredatesCheckpoints(clusterVersion string) bool {
	return strings.HasPrefix(clusterVersion, "3.5.") || strings.HasPrefix(clusterVersion, "3.4.")
}

// encode returns an accepted request as a command.
func (r *Resolver) encode(req *pb.InternalRaftRequest, withReads bool) ([]byte, error) {
	req = proto.CloneOf(req)
	var err error
	switch {
	case req.LeaseGrant != nil:
		req.LeaseGrant.TTL = max(req.LeaseGrant.TTL, r.opts.MinLeaseTTL, 1)
	case req.Txn != nil:
		r.reduceReads(req.Txn, withReads)
	case req.AuthUserAdd.GetOptions().GetNoPassword():
		req.AuthUserAdd.Password = "" // etcd logs it, and ignores it
	case req.AuthUserAdd != nil:
		err = hashPassword(&req.AuthUserAdd.Password, &req.AuthUserAdd.HashedPassword)
	case req.AuthUserChangePassword != nil:
		change := req.AuthUserChangePassword
		err = hashPassword(&change.Password, &change.HashedPassword)
	}
	if errors.Is(err, bcrypt.ErrPasswordTooLong) {
		return nil, nil // etcd fails in the same way
	} else if err != nil {
		return nil, err
	}
	// A peer that predates Extension.Replayed checks permissions, and this identity passes them.
	req.ID, req.Header = 0, &pb.RequestHeader{Username: auth.Root, AuthRevision: math.MaxUint64}
	command.SetExtension(req, command.Extension{Replayed: true})
	return wire.MarshalLax(req)
}

// reduceReads keeps only the part of each read that can make a transaction fail: its revision.
// If keep is set, it only translates the revision.
func (r *Resolver) reduceReads(txn *pb.TxnRequest, keep bool) {
	for _, op := range operations(txn) {
		if nested := op.GetRequestTxn(); nested != nil {
			r.reduceReads(nested, keep)
		}
		read := op.GetRequestRange()
		if read == nil {
			continue
		}
		// etcd treats a negative revision as compacted; -1 only after the first compaction.
		revision := read.Revision
		if revision < -1 || revision == -1 && r.state.Compacted() {
			revision = math.MaxInt64
		}
		if read.Revision = revision; keep {
			continue
		}
		op.Request = &pb.RequestOp_RequestRange{
			RequestRange: &pb.RangeRequest{Key: read.Key, Revision: revision},
		}
	}
}

// hashPassword removes a plaintext password, which the store rejects. etcd prefers the hash
// if a request has both.
func hashPassword(plain, hashed *string) error {
	if *plain != "" && *hashed == "" {
		hash, err := bcrypt.GenerateFromPassword([]byte(*plain), bcrypt.DefaultCost)
		if err != nil {
			return fmt.Errorf("failed to hash a password: %w", err)
		}
		*hashed = base64.StdEncoding.EncodeToString(hash)
	}
	*plain = ""
	return nil
}
