package node

import (
	"errors"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// maxAuthReads limits the attempts of HasAuth. A running member may delete a file during one.
const maxAuthReads = 3

// HasAuth reports whether authentication is enabled in the data of a Kvorum or etcd member. It
// takes no lock and changes no file, so the member may be running.
func HasAuth(fs vfs.FS, dir string) (enabled bool, err error) {
	for range maxAuthReads {
		enabled, err = readAuth(fs, dir)
		if err == nil {
			break
		}
	}
	return enabled, err
}

func readAuth(fs vfs.FS, dir string) (bool, error) {
	id, err := datadir.ReadIdentity(fs, dir)
	if !id.Complete && etcddir.Exists(fs, dir) {
		return etcddir.HasAuth(fs, dir)
	}
	if err != nil {
		return false, err
	}
	stored, applied, err := store.ReadAuth(store.Options{FS: fs, Dir: datadir.StatePath(fs, dir)})
	if id.Etcd.Following { // there is no Raft log yet, and either database may be the newer one
		inEtcd, etcdErr := etcddir.HasAuth(fs, dir)
		if inEtcd || (err == nil && stored.Enabled()) {
			return true, nil
		}
		return false, errors.Join(err, etcdErr)
	}
	if err != nil {
		return false, err
	}
	// The database lags behind the Raft log while the member is running, and after a crash.
	w := stored.Begin()
	err = raftlog.Inspect(fs, id.LogPath(fs, dir), func(r raftlog.Record) error {
		if r.Type != "entry" || r.Config || len(r.Data) == 0 || group.Index(r.Index) <= applied {
			return nil
		}
		return replayAuth(w, r.Data)
	})
	if errors.Is(err, raftlog.ErrNotExist) { // a restored member has yet to start
		err = nil
	}
	return w.State().Enabled(), err
}

// replayAuth executes the changes of users and roles in an entry. The log also has the requests
// that the state machine has rejected.
func replayAuth(w *auth.Writer, entry []byte) error {
	batch, err := group.DecodeBatch(entry)
	if err != nil {
		return err
	}
	for _, c := range batch.Commands {
		var req pb.InternalRaftRequest
		plain, err := command.Expand(c)
		if err != nil || proto.Unmarshal(plain, &req) != nil {
			continue // the state machine rejects it too
		}
		if w.State().RequireAdmin(auth.Identity{User: req.GetHeader().GetUsername()}) == nil {
			_, _, _ = w.Do(&req, 0) // a request that fails changes nothing
		}
	}
	return nil
}
