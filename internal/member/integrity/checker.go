package integrity

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// DefaultHashCheckTime is the default interval at which the leader compares the members'
	// rolling hashes.
	DefaultHashCheckTime = time.Minute
	// hashTimeout limits the time that a peer may take to hash its keys.
	hashTimeout = 5 * time.Minute
)

// ErrDiverged is the stop reason of a member that fails the initial corruption check.
var ErrDiverged = errors.New("data inconsistency: this member's keys differ from those of its " +
	"peers: remove the member and add it again with an empty data directory")

// Service is the peer RPC service for state hashes. Its Checkpoints method returns the output of
// EncodeCheckpoints, and HashKV uses etcd's messages.
const Service = "kvorum.server.v1.State"

// Cluster is one member's view of the cluster. Its methods are safe for concurrent use.
type Cluster interface {
	// ID returns this member's ID.
	ID() group.MemberID
	Members() []store.Member
	// Conn returns a connection to another member.
	Conn(id group.MemberID) (grpc.ClientConnInterface, error)
	// Checkpoints and HashKV return this member's hashes, as it reports them to peers.
	Checkpoints() []store.Checkpoint
	HashKV(ctx context.Context, req *pb.HashKVRequest) (*pb.HashKVResponse, error)
	CompactRevision() int64
	// RaiseCorrupt raises the CORRUPT alarm for a member, or for the whole cluster if id is 0.
	// IsCorrupt reports whether that alarm is active.
	RaiseCorrupt(ctx context.Context, id group.MemberID) error
	IsCorrupt(id group.MemberID) bool
	// RequestTimeout returns the timeout of a peer RPC.
	RequestTimeout() time.Duration
}

// CheckSchedule holds the settings that determine when the members are compared.
type CheckSchedule struct {
	// CompactHashCheckTime is the interval of the rolling hash check; 0 means DefaultHashCheckTime.
	// CorruptCheckTime is the interval of the check of all keys; 0 disables it.
	CompactHashCheckTime, CorruptCheckTime time.Duration
	// CompactHashCheck enables a check of all keys after each compaction.
	CompactHashCheck bool
	// InitialCorruptCheck compares the keys once before the member serves.
	InitialCorruptCheck bool
}

// Checker compares the members' states. Its methods are safe for concurrent use.
type Checker struct {
	Cluster
	CheckSchedule
	// Since is the time from which both intervals are counted. It is the member's start time,
	// because a leadership may last less than one interval.
	Since time.Time
	// Requested, while true, requests a check of all keys. It is cleared once a check has covered
	// all members.
	Requested *atomic.Bool
	Logger    *slog.Logger
}

const checkpointBytes = 16

// EncodeCheckpoints encodes each checkpoint's index and hash as 8-byte big-endian integers.
func EncodeCheckpoints(list []store.Checkpoint) []byte {
	b := make([]byte, 0, len(list)*checkpointBytes)
	for _, c := range list {
		b = binary.BigEndian.AppendUint64(b, uint64(c.Index))
		b = binary.BigEndian.AppendUint64(b, c.Hash)
	}
	return b
}

func decodeCheckpoints(b []byte) ([]store.Checkpoint, error) {
	if len(b)%checkpointBytes != 0 {
		return nil, fmt.Errorf("invalid hash checkpoints from peer: length %d is not a multiple "+
			"of %d", len(b),
			checkpointBytes)
	}
	var list []store.Checkpoint
	for ; len(b) > 0; b = b[checkpointBytes:] {
		list = append(list, store.Checkpoint{
			Index: group.Index(binary.BigEndian.Uint64(b)), Hash: binary.BigEndian.Uint64(b[8:]),
		})
	}
	if !slices.IsSortedFunc(list, func(a, b store.Checkpoint) int {
		return cmp.Compare(a.Index, b.Index)
	}) {
		return nil, errors.New("invalid hash checkpoints from peer: not sorted by index")
	}
	return list, nil
}

// states maps members to their hashes at the same index or revision.
type states map[group.MemberID]uint64

// outliers returns the members whose hash differs from that of a majority of the cluster. unclear
// is set if hashes differ and none has a majority.
func (st states) outliers(members int) (outliers []group.MemberID, unclear bool) {
	count := make(map[uint64]int)
	for _, h := range st {
		count[h]++
	}
	if len(count) < 2 {
		return nil, false
	}
	for h, n := range count {
		if n <= members/2 {
			continue
		}
		for id, other := range st {
			if other != h {
				outliers = append(outliers, id)
			}
		}
		slices.Sort(outliers)
		return outliers, false
	}
	return nil, true
}

// newestCommon returns the hashes at the latest index for which the largest number of members have
// a checkpoint.
func newestCommon(
	own group.MemberID, lists map[group.MemberID][]store.Checkpoint,
) (best states, at group.Index) {
	mine := lists[own]
	for i := len(mine) - 1; i >= 0 && len(best) < len(lists); i-- {
		found := states{}
		for id, list := range lists {
			n, ok := slices.BinarySearchFunc(list, mine[i].Index,
				func(c store.Checkpoint, at group.Index) int { return cmp.Compare(c.Index, at) })
			if ok {
				found[id] = list[n].Hash
			}
		}
		if len(found) > len(best) {
			best, at = found, mine[i].Index
		}
	}
	return best, at
}

// queryPeers calls f for all other members concurrently and returns the results. Members that fail
// to respond are omitted.
func queryPeers[R any](
	ctx context.Context, a Checker, timeout time.Duration,
	f func(context.Context, grpc.ClientConnInterface) (R, error),
) map[group.MemberID]R {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	out := make(map[group.MemberID]R)
	for _, m := range a.Members() {
		if m.ID == a.ID() {
			continue
		}
		wg.Go(func() {
			conn, err := a.Conn(m.ID)
			var answer R
			if err == nil {
				answer, err = f(ctx, conn)
			}
			if err != nil {
				a.Logger.Info("failed to get hash from member; skipping it in the corruption check",
					"member-id", m.ID.String(), "error", err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			out[m.ID] = answer
		})
	}
	wg.Wait()
	return out
}

// Run performs the periodic checks. It runs on the leader until ctx is done.
func (a Checker) Run(ctx context.Context) {
	if a.Since.IsZero() {
		a.Since = time.Now()
	}
	every := cmp.Or(max(a.CompactHashCheckTime, 0), DefaultHashCheckTime)
	rolling := time.NewTimer(a.until(every))
	defer rolling.Stop()
	whole := new(time.Timer) // its nil channel never fires
	if a.CorruptCheckTime > 0 {
		whole = time.NewTimer(a.until(a.CorruptCheckTime))
		defer whole.Stop()
	}
	checked := int64(0) // last compact revision that was checked
	for {
		check := a.CheckRolling
		select {
		case <-ctx.Done():
			return
		case <-whole.C:
			whole.Reset(a.until(a.CorruptCheckTime))
			check = func(ctx context.Context) { a.CheckKeys(ctx, 0) }
		case <-rolling.C:
			rolling.Reset(a.until(every))
		}
		if len(a.Members()) < 2 {
			continue
		}
		check(ctx)
		if a.Requested.Load() && a.CheckKeys(ctx, 0) {
			a.Requested.Store(false)
		}
		if compacted := a.CompactRevision(); a.CompactHashCheck && compacted > checked &&
			a.CheckKeys(ctx, compacted) {
			checked = compacted
		}
	}
}

// until returns the time until the next multiple of every, counted from Since.
func (a Checker) until(every time.Duration) time.Duration {
	return every - time.Since(a.Since)%every
}

// CheckRolling compares the rolling hashes at the latest checkpoint that the members share.
func (a Checker) CheckRolling(ctx context.Context) {
	lists := queryPeers(ctx, a, a.RequestTimeout(),
		func(ctx context.Context, conn grpc.ClientConnInterface) ([]store.Checkpoint, error) {
			resp := &wrapperspb.BytesValue{}
			if err := conn.Invoke(ctx, "/"+Service+
				"/Checkpoints", &emptypb.Empty{}, resp); err != nil {
				return nil, err
			}
			return decodeCheckpoints(resp.Value)
		})
	lists[a.ID()] = a.Checkpoints()
	found, at := newestCommon(a.ID(), lists)
	a.raiseAlarms(ctx, found, "index", uint64(at))
}

// CheckKeys compares the hashes of all keys at a revision (0 for this member's current one). It
// reports whether all members could be compared.
func (a Checker) CheckKeys(ctx context.Context, revision int64) bool {
	own, peers, err := a.hashes(ctx, revision)
	if err != nil {
		a.Logger.Info("failed to hash local keys; skipping the corruption check", "error", err)
		return false
	}
	found := states{a.ID(): uint64(own.Hash)}
	for id, p := range peers {
		if p.CompactRevision == own.CompactRevision && p.HashRevision == own.HashRevision {
			found[id] = uint64(p.Hash)
		}
	}
	a.raiseAlarms(ctx, found, "revision", uint64(own.HashRevision))
	return len(found) == len(a.Members())
}

// hashes returns the key hashes of this member and of the peers that respond.
func (a Checker) hashes(
	ctx context.Context, revision int64,
) (*pb.HashKVResponse, map[group.MemberID]*pb.HashKVResponse, error) {
	own, err := a.HashKV(ctx, &pb.HashKVRequest{Revision: revision})
	if err != nil {
		return nil, nil, err
	}
	req := &pb.HashKVRequest{Revision: own.HashRevision}
	return own, queryPeers(ctx, a, hashTimeout,
		func(ctx context.Context, conn grpc.ClientConnInterface) (*pb.HashKVResponse, error) {
			resp := &pb.HashKVResponse{}
			return resp, conn.Invoke(ctx, "/"+Service+"/HashKV", req, resp,
				grpc.MaxCallRecvMsgSize(math.MaxInt32))
		}), nil
}

// raiseAlarms raises the CORRUPT alarm for each member that differs from the majority, or for the
// whole cluster if there is no majority.
func (a Checker) raiseAlarms(ctx context.Context, found states, place string, at uint64) {
	outliers, unclear := found.outliers(len(a.Members()))
	if unclear { // an outage must not extend the alarm of a known outlier to the others
		maps.DeleteFunc(found, func(id group.MemberID, _ uint64) bool { return a.IsCorrupt(id) })
		if _, unclear = found.outliers(len(a.Members())); !unclear {
			return
		}
		outliers = []group.MemberID{0}
	}
	for _, id := range outliers {
		if a.IsCorrupt(id) {
			continue
		}
		a.Logger.Error("data inconsistency detected between members; raising the CORRUPT alarm",
			"member-id", id.String(), place, at, "hashes", fmt.Sprint(found))
		if err := a.RaiseCorrupt(ctx, id); err != nil {
			a.Logger.Error("failed to raise the CORRUPT alarm", "error", err)
		}
	}
	if len(outliers) == 0 {
		a.Logger.Debug("corruption check passed", "members", len(found), place, at)
	}
}

// CheckBeforeServing compares this member's keys with those of the peers that respond. It returns
// ErrDiverged on a mismatch.
func (a Checker) CheckBeforeServing(ctx context.Context) error {
	if len(a.Members()) < 2 {
		return nil
	}
	own, peers, err := a.hashes(ctx, 0)
	if err != nil {
		return err
	}
	for id, p := range peers {
		if p.CompactRevision == own.CompactRevision && p.HashRevision == own.HashRevision &&
			p.Hash != own.Hash {
			return fmt.Errorf("%w: at revision %d the local hash is %x, but member %s has %x",
				ErrDiverged,
				own.HashRevision, own.Hash, id, p.Hash)
		}
	}
	a.Logger.Info("initial corruption checking passed; no corruption", "members", len(peers)+1,
		"revision", own.HashRevision)
	return nil
}
