package rest

import (
	"net/http"
	"slices"
	"strconv"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// maxTags limits the number of entity tags in one conditional header.
const maxTags = 32

// jsonTag is the suffix of the entity tag of a key's JSON representation.
const jsonTag = ".json"

// tag is an entity tag: the key's mod revision and its representation, raw or JSON. A cache may
// hold both representations and must not confuse them.
type tag struct {
	revision int64
	json     bool
}

func (t tag) String() string {
	text := strconv.FormatInt(t.revision, 10)
	if t.json {
		text += jsonTag
	}
	return `"` + text + `"`
}

// condition is an If-Match or If-None-Match header.
type condition struct {
	given bool
	any   bool // "*"
	tags  []tag
}

func parseCondition(h http.Header, name string) (condition, error) {
	text := strings.TrimSpace(strings.Join(h.Values(name), ","))
	switch {
	case len(h.Values(name)) == 0:
		return condition{}, nil
	case text == "": // ignoring the header would make a write unconditional
		return condition{}, badRequest("%s is empty: specify an ETag or *, or omit it", name)
	case text == "*":
		return condition{given: true, any: true}, nil
	}
	c := condition{given: true}
	for part := range strings.SplitSeq(text, ",") {
		part = strings.TrimPrefix(strings.TrimSpace(part), "W/")
		part = strings.TrimSuffix(strings.TrimPrefix(part, `"`), `"`)
		part, isJSON := strings.CutSuffix(part, jsonTag)
		n, err := strconv.ParseInt(part, 10, 64)
		if err != nil || n < 0 {
			return condition{}, badRequest(`%s: %s: expected * or ETags such as "42"`, name, text)
		}
		c.tags = append(c.tags, tag{n, isJSON})
	}
	if len(c.tags) > maxTags {
		return condition{}, badRequest("%s: too many ETags: got %d, the limit is %d", name,
			len(c.tags), maxTags)
	}
	return c, nil
}

// hasRevision reports whether any tag has the given revision, in either representation.
func (c condition) hasRevision(revision int64) bool {
	return slices.ContainsFunc(c.tags, func(t tag) bool { return t.revision == revision })
}

// compares converts the conditional headers to transaction comparisons, all of which must hold.
func (c *call) compares() ([]*pb.Compare, error) {
	var out []*pb.Compare
	created := func(result pb.Compare_CompareResult) {
		out = append(out, &pb.Compare{Key: c.key, Target: pb.Compare_CREATE, Result: result,
			TargetUnion: &pb.Compare_CreateRevision{CreateRevision: 0}})
	}
	changed := func(result pb.Compare_CompareResult, revision int64) {
		out = append(out, &pb.Compare{Key: c.key, Target: pb.Compare_MOD, Result: result,
			TargetUnion: &pb.Compare_ModRevision{ModRevision: revision}})
	}
	if c.ifMatch.any {
		created(pb.Compare_GREATER)
	}
	for i, t := range c.ifMatch.tags {
		if i > 0 && t.revision != c.ifMatch.tags[0].revision {
			return nil, badRequest("If-Match: a write accepts only one revision, but the header " +
				"lists several")
		}
		changed(pb.Compare_EQUAL, t.revision)
	}
	if c.ifNone.any {
		created(pb.Compare_EQUAL)
	}
	for _, t := range c.ifNone.tags {
		changed(pb.Compare_NOT_EQUAL, t.revision)
	}
	return out, nil
}
