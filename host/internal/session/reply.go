package session

import (
	"errors"
	"slices"

	"github.com/kvorum/kvorum/replica/group"
)

// Reply is the result of a command. The Results of a Raft entry are of type *Reply.
type Reply struct {
	Result []byte
	Err    error
	// Index is the index of the command's entry. It is not cached, so a retry gets its own index.
	Index group.Index
	// Part is the part number under which the result of a numbered command is cached.
	Part uint64
}

// IsRefusal reports whether a reply's error means that the application did not get the command.
func IsRefusal(err error) bool {
	_, unexamined := err.(*unexaminedParts)
	return unexamined || errors.Is(err, ErrExpired) || errors.Is(err, ErrAnswered) ||
		errors.Is(err, ErrTooManyCalls) || errors.Is(err, ErrBadHeader) ||
		errors.Is(err, ErrCommandMismatch)
}

// clone separates a kept reply from the one that a proposer receives and may modify.
func (r Reply) clone() Reply {
	if r.Err != nil {
		rejected := *Reject(r.Err)
		return Reply{Err: &rejected}
	}
	return Reply{Result: slices.Clone(r.Result)}
}

// keptAt returns the copy of r that is cached at a feature level.
func (r Reply) keptAt(level uint64) Reply {
	r = r.clone()
	if no, ok := r.Err.(*Rejection); ok && level < extraLevel {
		no.Extra = Extra{}
	}
	return r
}

// size returns the size that a cached reply counts toward MaxKeptBytes. From feature level 1, all
// rejections with less than 1 KiB of text and details count the same, so that members evict the
// same sessions even if their programs word a rejection differently.
func (r Reply) size(level int) int {
	const overhead, shortMessage, longMessage = 64, 256, 1 << 10
	if r.Err == nil {
		return overhead + len(r.Result)
	}
	no := Reject(r.Err)
	n := len(no.Text) + len(no.Extra.details)
	if level > 0 && n < longMessage {
		n = shortMessage
	}
	return overhead + n
}

// encode returns 0 followed by the result, or an encoded Rejection.
func (r Reply) encode() []byte {
	if r.Err == nil {
		return append([]byte{0}, r.Result...)
	}
	return Reject(r.Err).encode()
}

func decodeReply(b []byte) (Reply, error) {
	switch {
	case len(b) == 0:
		return Reply{}, errors.New("empty result record")
	case b[0] == 0:
		return Reply{Result: slices.Clone(b[1:])}, nil
	}
	no, err := decodeRejection(b)
	return Reply{Err: no}, err
}
