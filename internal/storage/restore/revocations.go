package restore

import (
	"bytes"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/disk"
)

// revocationsFile has the certificate revocation lists that a restore has found, in PEM. It is
// beside the database, so that both appear at once. It is not part of the database, because the
// members of a new cluster may each find other lists.
const revocationsFile = "restored.crl"

// writeRevocations writes revocationsFile to the directory of a database, if there are any lists.
func writeRevocations(fs vfs.FS, dir string, lists [][]byte) error {
	if len(lists) == 0 {
		return nil
	}
	var file []byte
	sorted := slices.SortedFunc(slices.Values(lists), bytes.Compare)
	for _, der := range slices.CompactFunc(sorted, bytes.Equal) {
		file = append(file, pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: der})...)
	}
	err := disk.Replace(fs, fs.PathJoin(dir, revocationsFile), bytes.NewReader(file))
	if err != nil {
		return fmt.Errorf("failed to restore the revocation lists: %w", err)
	}
	return nil
}

// RevocationsPath returns the PEM file from which Revocations reads.
func RevocationsPath(fs vfs.FS, dataDir string) string {
	return fs.PathJoin(datadir.StatePath(fs, dataDir), revocationsFile)
}

// Revocations returns the unverified lists, in DER, of the backup from which a data directory was
// restored. It returns none for any other directory.
func Revocations(fs vfs.FS, dataDir string) (lists [][]byte, _ error) {
	f, err := fs.Open(RevocationsPath(fs, dataDir))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	file, err := io.ReadAll(f)
	for block, rest := pem.Decode(file); block != nil; block, rest = pem.Decode(rest) {
		lists = append(lists, block.Bytes)
	}
	return lists, err
}
