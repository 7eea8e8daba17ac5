package snapshotfile

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/internal/storage/hostbackup"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

// HostBackup describes the backup file of a group of package host.
type HostBackup struct {
	File      string    `json:"file"`
	SizeBytes int64     `json:"size_bytes"`
	SHA256    string    `json:"sha256"`
	Group     string    `json:"group"`
	Index     uint64    `json:"index"`
	Kind      string    `json:"kind"`
	Time      time.Time `json:"time"`
	// Kept is set only by SaveHost.
	Kept *Kept `json:"kept,omitempty"`

	groupID uint64
}

// CheckHost verifies a backup of package host. It returns nil, nil for a file in another format.
func CheckHost(path string) (*HostBackup, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := checkHost(f, path)
	if errors.Is(err, hostbackup.ErrNotBackup) {
		return nil, nil
	}
	return b, err
}

func checkHost(f *os.File, path string) (*HostBackup, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, hostbackup.ErrNotBackup
	}
	b, err := hostbackup.Open(f, info.Size())
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return &HostBackup{
		File: path, SizeBytes: info.Size(), SHA256: fmt.Sprintf("%x", b.SHA256),
		Group: fmt.Sprintf("%x", b.Group), Index: b.Index, Kind: b.Kind, Time: b.Time,
		groupID: b.Group,
	}, nil
}

// SaveHost is like Save for a member of package host. timeout limits the wait for the first bytes.
func SaveHost(
	ctx context.Context, conn grpc.ClientConnInterface, timeout time.Duration, path string,
	show ProgressFunc,
) (saved *HostBackup, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	late := time.AfterFunc(timeout, func() {
		cancel(fmt.Errorf(
			"no data within %v: check that the group has a quorum, or increase --timeout", timeout))
	})
	defer late.Stop()
	kept, err := replace(path, func(f *os.File) error {
		stream, err := hostpb.NewBackupClient(conn).Save(ctx, &hostpb.SaveRequest{})
		for size := int64(0); err == nil; {
			var m *hostpb.SaveResponse
			if m, err = stream.Recv(); err == nil {
				late.Stop()
				_, err = f.Write(m.GetData())
				size += int64(len(m.GetData()))
				show("%s received", terminal.Size(size))
			}
		}
		switch {
		case errors.Is(err, io.EOF):
			saved, err = checkHost(f, path)
		case ctx.Err() != nil:
			err = context.Cause(ctx)
		case status.Code(err) == codes.Unimplemented:
			err = errors.New("the server supports no backups: set --endpoints to a member's " +
				"--address, not to the port of its clients")
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	saved.Kept = kept
	return saved, nil
}
