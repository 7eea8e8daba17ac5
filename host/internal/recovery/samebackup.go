package recovery

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/kvorum/kvorum/internal/storage/hostbackup"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica/group"
)

// restoredFile holds the backupRecord of a restored data directory.
const restoredFile = "RESTORED"

// backupRecord distinguishes a restart with unchanged flags from a request for another restore.
type backupRecord struct {
	// Request is the path of a file, or the location of an archive and the requested point.
	Request string `json:"request"`
	// Group and Index identify the restored state.
	Group uint64      `json:"group"`
	Index group.Index `json:"index"`
}

func (j *Job) describeBackup(groupID uint64, at group.Index) backupRecord {
	r := backupRecord{Request: j.RestoreSnapshot, Group: groupID, Index: at}
	if p := j.RestorePoint; j.RestoreArchive != nil {
		r.Request = fmt.Sprintf("%s index=%d label=%d time=%s", j.RestoreArchive, p.Index, p.Label,
			p.Time.UTC().Format(time.RFC3339Nano))
	}
	return r
}

func (j *Job) recordPath() string { return j.FS.PathJoin(j.Dir.Path(), restoredFile) }

func (j *Job) recordBackup(r backupRecord) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return disk.Replace(j.FS, j.recordPath(), bytes.NewReader(text))
}

// checkSameBackup fails unless the job names the backup that the data directory was restored from.
func (j *Job) checkSameBackup() error {
	requested, err := j.requestedBackup()
	if err != nil {
		return fmt.Errorf(
			"%w: this member was already restored, so start it without the restore flag", err)
	}
	same := false
	switch restored, err := j.recordedBackup(); {
	case requested.Group == j.Identity.Cluster: // it was saved after the restore
	case errors.Is(err, os.ErrNotExist):
		// Release 0.7.0 has restored the directory. Its flags must survive a rolling upgrade.
		return j.recordBackup(requested)
	case err != nil:
		return fmt.Errorf("read %s: %w: start without the restore flag", j.recordPath(), err)
	case requested.Index != 0: // a file can be moved or overwritten, so its content decides
		same = requested.Group == restored.Group && requested.Index == restored.Index
	default:
		same = requested.Request == restored.Request
	}
	if !same {
		return fmt.Errorf("cannot restore into %s, because it holds a member's data from another "+
			"backup or point in time: move the directory away, or start without the restore flag",
			j.Dir.Path())
	}
	return nil
}

// requestedBackup leaves the state unidentified for an archive, whose latest state changes, and for
// a file that has been deleted.
func (j *Job) requestedBackup() (backupRecord, error) {
	unidentified := j.describeBackup(0, 0)
	if j.RestoreArchive != nil {
		return unidentified, nil
	}
	if j.RestoreSnapshot == "" {
		return j.describeBackup(j.Recalled.group, j.Recalled.State.Position().Index), nil
	}
	f, err := os.Open(j.RestoreSnapshot)
	if errors.Is(err, os.ErrNotExist) {
		return unidentified, nil
	}
	if err != nil {
		return unidentified, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return unidentified, err
	}
	backup, err := hostbackup.Open(f, info.Size())
	if err != nil {
		return unidentified, fmt.Errorf("%s: %w", j.RestoreSnapshot, err)
	}
	return j.describeBackup(backup.Group, group.Index(backup.Index)), nil
}

func (j *Job) recordedBackup() (r backupRecord, err error) {
	f, err := j.FS.Open(j.recordPath())
	if err != nil {
		return r, err
	}
	defer f.Close()
	err = json.NewDecoder(f).Decode(&r)
	return r, err
}
