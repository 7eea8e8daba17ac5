package host

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/internal/storage/hostbackup"
)

// backupChunkBytes is the size of the messages in which a backup is streamed.
const backupChunkBytes = 256 << 10

// Backup writes a backup of the group's state to w and returns its index. The backup includes every
// write that was acknowledged before the call, so it requires a quorum. It can be taken on any
// member while the group accepts writes. Config.RestoreSnapshot restores it.
//
// With Config.ServeBackups, "kvorum snapshot save" calls Backup remotely. An on-disk state is
// streamed. Close waits for a write to w that is in progress.
func (m *Member) Backup(ctx context.Context, w io.Writer) (Index, error) {
	if err := m.Read(ctx, func() {}); err != nil {
		return 0, err
	}
	view, err := m.replica.View()
	if err != nil {
		return 0, err
	}
	pos := view.Position()
	err = hostbackup.Write(cancelableWriter{w, ctx, m.ctx}, hostbackup.Header{
		Group: m.identity.Cluster, Index: uint64(pos.Index), Term: uint64(pos.Term),
		Kind: kindOf(m.cfg.State), Time: time.Now().UTC(),
	}, view)
	if err := errors.Join(err, view.Close()); err != nil {
		return 0, err
	}
	return pos.Index, nil
}

// cancelableWriter fails once the call is canceled or the member stops.
type cancelableWriter struct {
	to           io.Writer
	call, member context.Context
}

func (w cancelableWriter) Write(b []byte) (int, error) {
	if w.member.Err() != nil {
		return 0, errors.New("the member stopped during the backup: retry on another member")
	}
	if err := context.Cause(w.call); err != nil {
		return 0, err
	}
	return w.to.Write(b)
}

// backupService implements the built-in hostpb.Backup service.
type backupService struct {
	hostpb.UnimplementedBackupServer
	m *Member
}

func (s backupService) Save(
	_ *hostpb.SaveRequest, stream grpc.ServerStreamingServer[hostpb.SaveResponse],
) error {
	if err := s.m.authorizeBackup(stream.Context()); err != nil {
		return err
	}
	w := bufio.NewWriterSize(chunkWriter{stream}, backupChunkBytes)
	if _, err := s.m.Backup(stream.Context(), w); err != nil {
		return asStatus(err)
	}
	return w.Flush()
}

// chunkWriter sends its input in messages of at most backupChunkBytes.
type chunkWriter struct {
	stream grpc.ServerStreamingServer[hostpb.SaveResponse]
}

func (w chunkWriter) Write(b []byte) (n int, err error) {
	for n < len(b) {
		chunk := b[n:min(len(b), n+backupChunkBytes)]
		// gRPC's stats handlers may use a message after Send returns.
		if err := w.stream.Send(&hostpb.SaveResponse{Data: bytes.Clone(chunk)}); err != nil {
			return n, err
		}
		n += len(chunk)
	}
	return n, nil
}
