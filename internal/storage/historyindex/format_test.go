package historyindex

import (
	"encoding/hex"
	"fmt"
	"slices"
	"testing"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/replica/archive"
)

// Package backup tests the index against a running member.

var sampleVersions = []*version{
	{
		key: []byte("ab"), Revision: mvcc.Revision{Main: 5, Sub: 1}, until: 9, create: 3, number: 2,
		lease: 7, attribution: []byte("who"), value: []byte("v"), valueBytes: 1,
	},
	{key: []byte("ab"), Revision: mvcc.Revision{Main: 9}, until: 10, deleted: true},
	{
		key: []byte("ac"), Revision: mvcc.Revision{Main: 4}, until: 8, create: 4, number: 1,
		valueBytes: 5, omitted: true, sum: sumOf([]byte("value")),
	},
}

func encodePart(versions []*version) (part []byte) {
	previous := new(version)
	for _, v := range versions {
		part, previous = appendVersion(part, v, previous), v
	}
	return part
}

func decodePart(part []byte) (versions []*version, err error) {
	err = eachVersion(part, func(v *version) { versions = append(versions, v.clone()) })
	return versions, err
}

func isSame(a, b *version) bool { return fmt.Sprint(*a) == fmt.Sprint(*b) }

func TestFormat(t *testing.T) {
	part := encodePart(sampleVersions)
	summary := head{millis: 300, parts: []partSummary{summarize(sampleVersions)}}
	times := encodeTimes([]timeRun{{2, 3, 0}, {4, 4, 300}, {9, 10, 299}})
	for want, got := range map[string][]byte{
		"04000261620a04010377686f06040701760102000001000002010163" +
			"0b04000008020508cd42404d52ad55cc": part,
		"ac02000261620261630409080a": summary.encode(),
		"0201000100d804050101":       times,
	} {
		if hex.EncodeToString(got) != want {
			t.Errorf("got %x, want %s", got, want)
		}
	}
	if got, err := decodePart(part); err != nil || !slices.EqualFunc(got, sampleVersions, isSame) {
		t.Errorf("decoded %v, %v", got, err)
	}
	if _, err := decodePart(part[:len(part)-1]); err == nil {
		t.Error("a truncated part was decoded")
	}
	if _, err := decodePart(append([]byte{flagsKnown + 1}, part[1:]...)); err == nil {
		t.Error("an unknown flag was ignored")
	}
	for from, want := range map[int64]string{
		1: "2 0", 3: "3 0", 4: "4 300", 5: "9 299", 11: "0 0",
	} {
		runs, err := decodeTimes(times)
		if got := fmt.Sprint(findTime(runs, from)); err != nil || got != want {
			t.Errorf("from %d: got %s, %v; want %s", from, got, err, want)
		}
	}
}

// TestValueThatOutlivesItsLogIsKept has base snapshots at revisions 10 and 20.
func TestValueThatOutlivesItsLogIsKept(t *testing.T) {
	w := &writer{bases: []int64{10, 20}}
	for lifetime, want := range map[[2]int64]bool{
		{5, 8}: false, {10, 11}: false, {11, 20}: true, {11, 21}: false, {20, 21}: false,
		{21, 99}: true,
	} {
		v := &version{until: lifetime[1], valueBytes: 99}
		v.Main = lifetime[0]
		if w.mayOmit(v) != want {
			t.Errorf("a value of the revisions %v may be omitted: %v", lifetime, !want)
		}
	}
}

func TestLogsWithARevision(t *testing.T) {
	var logs []archive.Log
	for i, label := range []uint64{10, 20, 20, 20, 30} { // two objects have no mark
		logs = append(logs, archive.Log{Run: uint32(i), Last: archive.Mark{Label: label}})
	}
	for revision, want := range map[int64]string{5: "0", 10: "0", 20: "10", 21: "4321", 31: "4"} {
		got := ""
		for _, l := range logsWith(logs, revision) {
			got += fmt.Sprint(l.Run)
		}
		if got != want {
			t.Errorf("revision %d: got the objects %s, want %s", revision, got, want)
		}
	}
}

func FuzzObjects(f *testing.F) {
	f.Add(encodePart(sampleVersions))
	f.Add(head{parts: []partSummary{summarize(sampleVersions)}}.encode())
	f.Fuzz(func(t *testing.T, body []byte) {
		runs, _ := decodeTimes(body)
		findTime(runs, 1<<40)
		if h, err := decodeHead(body); err == nil {
			again, err := decodeHead(h.encode())
			if err != nil || fmt.Sprint(again) != fmt.Sprint(h) {
				t.Errorf("the head %v became %v, %v", h, again, err)
			}
		}
		if versions, err := decodePart(body); err == nil {
			again, err := decodePart(encodePart(versions))
			if err != nil || !slices.EqualFunc(again, versions, isSame) {
				t.Errorf("the versions changed: %v", err)
			}
		}
	})
}
