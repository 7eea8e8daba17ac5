package bootstrap

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/internal/util/disk"
)

const (
	// RecordFile is the file in the data directory that holds the member set to which this member
	// has agreed. It has one line of JSON and one line with its CRC-32C:
	//
	//	{"format":1,"token":"etcd-cluster","members":{"a":["http://10.0.0.1:2380"]}}
	//	crc32c=0badcafe
	RecordFile     = "BOOTSTRAP"
	recordFormat   = 1
	maxRecordBytes = 1 << 20
)

// ErrRecord is returned for a bootstrap record that is corrupt or was written by a newer release.
var ErrRecord = errors.New("invalid bootstrap record")

// record is the content of RecordFile.
type record struct {
	Format  int     `json:"format"`
	Token   string  `json:"token"`
	Members Members `json:"members"`
}

func (r record) encode() []byte {
	line := assert.Must(json.Marshal(r)) // cannot fail for strings and integers
	line = append(line, '\n')
	return fmt.Appendf(line, "crc32c=%08x\n",
		crc32.Checksum(line, crc32.MakeTable(crc32.Castagnoli)))
}

func decodeRecord(b []byte) (record, error) {
	var r record
	line, sum, ok := strings.Cut(string(b), "\n")
	want := fmt.Sprintf("crc32c=%08x\n",
		crc32.Checksum([]byte(line+"\n"), crc32.MakeTable(crc32.Castagnoli)))
	if !ok || sum != want {
		return r, fmt.Errorf("%w: checksum is %q, expected %q", ErrRecord, strings.TrimSpace(sum),
			strings.TrimSpace(want))
	}
	if err := json.Unmarshal([]byte(line), &r); err != nil {
		return r, fmt.Errorf("%w: %w", ErrRecord, err)
	}
	switch {
	case r.Format != recordFormat:
		return r, fmt.Errorf("%w: unsupported format %d; this release supports format %d",
			ErrRecord, r.Format,
			recordFormat)
	case len(r.Members) == 0:
		return r, fmt.Errorf("%w: the member list is empty", ErrRecord)
	}
	return r, nil
}

// readRecord reads the bootstrap record. It returns nil if there is none.
func readRecord(fs vfs.FS, dir string) (*record, error) {
	path := fs.PathJoin(dir, RecordFile)
	f, err := fs.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxRecordBytes))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	r, err := decodeRecord(b)
	if err != nil {
		return nil,
			fmt.Errorf("read %s: %w: the member has no other data yet; remove the file on this "+
				"member and on the other waiting members, then restart them", path, err)
	}
	return &r, nil
}

// writeRecord writes r durably.
func writeRecord(fs vfs.FS, dir string, r record) error {
	if err := disk.MakeDir(fs, dir); err != nil {
		return fmt.Errorf("failed to create data directory %s: %w", dir, err)
	}
	return disk.Replace(fs, fs.PathJoin(dir, RecordFile), bytes.NewReader(r.encode()))
}
