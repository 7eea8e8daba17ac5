package recovery

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/storage/datadir"
)

func TestRehearsalRejectsTheRaftLogOfTheOriginal(t *testing.T) {
	path, original := t.TempDir(), t.TempDir()
	dir, err := datadir.Open(vfs.Default, path)
	if err != nil {
		t.Fatal(err)
	}
	id := datadir.Identity{Cluster: 1, Member: 1, Name: "a", LogDir: original}
	if err := errors.Join(dir.Write(id), dir.Close()); err != nil {
		t.Fatal(err)
	}
	for logDir, rejected := range map[string]bool{"": true, t.TempDir(): true, original: false} {
		s := Survey{options: Options{DataDir: path, LogDir: logDir, Rehearsal: true}}
		err := s.addDirectory(path, "a")
		s.Close()
		if (err != nil) != rejected || rejected && !strings.Contains(err.Error(), "overwrite") {
			t.Errorf("with --wal-dir %q: %v", logDir, err)
		}
	}
}

func TestSurveyNamesDataThatWasSetAside(t *testing.T) {
	path := t.TempDir()
	makeErr := datadir.Make(vfs.Default, path, func(d *datadir.Dir) error {
		return d.Write(datadir.Identity{Cluster: 1, Member: 1, Name: "a"})
	})
	kept, moveErr := datadir.SetAside(vfs.Default, path, "", true, time.Now())
	s, err := Inspect(t.Context(), Options{Name: "a", DataDir: path, Rehearsal: true})
	if err := errors.Join(makeErr, moveErr, err); err != nil {
		t.Fatal(err)
	}
	if got := s.Sources[0].Problem; kept == "" || !strings.Contains(got, kept) {
		t.Errorf("got %q, want the path %q", got, kept)
	}
}

// The running cluster has the ID 1, and is at revision 5.
func TestQuorumBesideAnArchive(t *testing.T) {
	peer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(bootstrap.LogPosition{Member: 1, Revision: 5})
	}))
	defer peer.Close()
	for _, c := range []struct {
		cluster   string
		revision  int64
		procedure Procedure
		remedy    string
	}{
		{"1", 5, NoRecovery, "needs no recovery"},
		{"1", 9, RestoreSnapshot, "the archive has newer data"},
		{"2", 9, Undetermined, "the data of another cluster"},
		{"2", 3, NoRecovery, "needs no recovery"}, // as after a restore of that archive
	} {
		s := surveyOf("running 9 quorum, archive")
		s.ClusterID, s.Sources[0].Revision = "1", 5
		s.members[0].ID, s.members[0].PeerURLs = "1", []string{peer.URL}
		archived := s.Sources[1]
		archived.isArchive, archived.Revision = true, c.revision
		s.sameCluster(c.cluster, archived)
		s.quorumLacksArchive = s.isAheadOfQuorum(t.Context(), archived)
		_, err := s.Choose("")
		if got := s.Diagnose(err); got != c.procedure || !strings.Contains(err.Error(), c.remedy) {
			t.Errorf("%+v: got %q with %q", c, got, err)
		}
	}
}
