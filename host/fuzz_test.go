package host

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/replica/group"
)

// FuzzParsers covers session metadata, address lists, pointer files and snapshot bodies.
func FuzzParsers(f *testing.F) {
	for _, seed := range []string{
		"1/3/2", "multi:///a:1, b:2,", dbPrefix + "2 5 2", dbPrefix + "2 5 2\n",
		"\x01k\x02vv\x01l\x01w\x00",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs(hostpb.SessionKey, text))
		m, info := new(Member), new(grpc.UnaryServerInfo)
		_, _ = m.numberCalls(ctx, nil, info, func(c context.Context, _ any) (any, error) {
			var want commandID
			_, err := fmt.Sscanf(text, "%d/%d/%d", &want.session, &want.call, &want.answered)
			got := c.Value(callKey{}).(*request).id
			if err != nil || got != want || got.answered > got.call {
				t.Errorf("%q is parsed as %+v, want %+v, %v", text, got, want, err)
			}
			return nil, nil
		})
		if slices.Contains(splitList(text), "") {
			t.Errorf("%q contains an empty address", text)
		}
		pos := group.Position{Index: 5, Term: 2}
		dir := stateDir{vfs.NewMem(), "/"}
		for _, content := range []string{text, encodePointer(text)} {
			if err := dir.files().WritePointer(stagedFile, []byte(content)); err != nil {
				t.Fatal(err)
			}
			name, err := dir.activate(currentFile, dbPrefix+"1", pos)
			if err == nil && name != dbPrefix+"1" && name != dbPrefix+"2" {
				t.Errorf("%q activates %q", content, name)
			}
		}
		checkSnapshotBody(t, pos, text)
	})
}

// checkSnapshotBody adds a valid header and checksum to body, and reads it in both snapshot
// formats. Both consist of length-prefixed strings, so the readers can be compared.
func checkSnapshotBody(t *testing.T, pos group.Position, body string) {
	b := append(protowire.AppendBytes([]byte(diskMagic), pos.Encode()), body...)
	b = binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
	r := &checksumReader{from: bufio.NewReader(bytes.NewReader(b))}
	if err := r.readHeader(diskMagic, pos); err != nil {
		t.Fatal(err)
	}
	joined, chunkErr := io.ReadAll(&chunkReader{from: r})
	db, err := pebble.Open("", &pebble.Options{FS: vfs.NewMem(), DisableWAL: true})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	err = fill(db, pos, &checksumReader{from: bufio.NewReader(bytes.NewReader(b))})
	if err != nil || chunkErr != nil {
		return
	}
	for key, value := range (&Reader{from: db}).scan([]byte{0}, []byte{0xff}) {
		if !bytes.Contains(joined, slices.Concat(key, value)) {
			t.Errorf("%q does not contain the record %q=%q", body, key, value)
		}
	}
}
