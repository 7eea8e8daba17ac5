package kvtext

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/util/terminal"
)

// List prints the pairs of a range while they arrive.
type List interface {
	// Add prints the next pairs.
	Add([]*mvccpb.KeyValue) error
	// End completes the output, given the response without its pairs. It must not be called for an
	// incomplete range.
	End(totals *pb.RangeResponse) error
}

// NewTextList returns a List with the output of Get.Print.
func NewTextList(out io.Writer, keysOnly bool) List {
	return &textList{out: out, keysOnly: keysOnly}
}

const textBufferBytes = 64 << 10

type textList struct {
	out      io.Writer
	keysOnly bool
	lines    []byte // the buffer of Add
}

func (l *textList) Add(kvs []*mvccpb.KeyValue) error {
	lines := l.lines[:0]
	for _, kv := range kvs {
		lines = terminal.AppendQuote(lines, kv.Key)
		if !l.keysOnly {
			lines = terminal.AppendQuote(append(lines, '\t'), kv.Value)
		}
		lines = append(lines, '\n')
		// A buffer for many large values would spend more time on growing than on their text.
		if len(lines) >= textBufferBytes {
			if _, err := l.out.Write(lines); err != nil {
				return err
			}
			lines = lines[:0]
		}
	}
	l.lines = lines
	_, err := l.out.Write(lines)
	return err
}

func (l *textList) End(*pb.RangeResponse) error { return nil }

// NewJSONList returns a List with the output of GetJSON. totals is the response without its pairs.
// If it is nil, because it is not known yet, its fields follow the pairs.
func NewJSONList(out io.Writer, totals *pb.RangeResponse, keysOnly bool) List {
	l := &jsonList{out: out, keysOnly: keysOnly, hasTotals: totals != nil}
	l.text.WriteByte('{')
	if l.hasTotals {
		l.writeTotals(totals)
	}
	return l
}

type jsonList struct {
	out      io.Writer
	keysOnly bool
	text     bytes.Buffer // has not been written yet
	// hasPairs and hasTotals record what the object has so far.
	hasPairs, hasTotals bool
}

func (l *jsonList) Add(kvs []*mvccpb.KeyValue) error {
	if len(kvs) == 0 {
		return nil
	}
	if l.hasPairs || l.hasTotals {
		l.text.WriteByte(',')
	}
	if !l.hasPairs {
		l.text.WriteString(`"kvs":[`)
		l.hasPairs = true
	}
	encoder := json.NewEncoder(&l.text)
	encoder.SetEscapeHTML(false)
	for i, kv := range kvs {
		if i > 0 {
			l.text.WriteByte(',')
		}
		if err := encoder.Encode(keyValueOf(kv, !l.keysOnly)); err != nil {
			return err
		}
		l.text.Truncate(l.text.Len() - len("\n")) // the whole object is one line
	}
	_, err := l.text.WriteTo(l.out)
	return err
}

func (l *jsonList) End(totals *pb.RangeResponse) error {
	if l.hasPairs {
		l.text.WriteByte(']')
	}
	if !l.hasTotals {
		if l.hasPairs {
			l.text.WriteByte(',')
		}
		l.writeTotals(totals)
	}
	l.text.WriteString("}\n")
	_, err := l.text.WriteTo(l.out)
	return err
}

// writeTotals writes the fields of a getResult other than its pairs.
func (l *jsonList) writeTotals(totals *pb.RangeResponse) {
	fmt.Fprintf(&l.text, `"revision":%d,"count":%d,"more":%t`,
		totals.GetHeader().GetRevision(), totals.Count, totals.More)
}
