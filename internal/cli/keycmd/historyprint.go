package keycmd

import (
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

func printHistory(out io.Writer, rows []historyRow, withKeys bool) {
	var t terminal.Table
	add := func(revision, at, kind, user, client, key, value string) {
		if withKeys {
			t.Add(revision, at, kind, user, client, key, value)
		} else {
			t.Add(revision, at, kind, user, client, value)
		}
	}
	add("REVISION", "TIME", "CHANGE", "USER", "CLIENT", "KEY", "VALUE")
	for _, c := range rows {
		at, user, address := "unknown", "unknown", "unknown"
		if a := c.Attribution; a != nil {
			at, user, address = localTime(a.Time), userOf(a), a.Address
		}
		revision := strconv.FormatInt(c.Revision, 10)
		if s := c.summary; s != nil {
			add(revision, at, s.counts()+leaseCause(c.Change), user, address,
				terminal.Quote(s.prefix)+"...", "")
			continue
		}
		kind, value := "delete", ""
		if !c.Deleted {
			kind, value = "put", terminal.Quote(c.Value)
		}
		if int64(len(c.Value)) < c.ValueBytes {
			value += "... (" + terminal.Size(c.ValueBytes) + ")"
		}
		add(revision, at, kind+leaseCause(c.Change), user, address, terminal.Quote(c.Key), value)
	}
	t.Print(out)
}

// printSummaryHint explains how to expand the newest summary, if there is one.
func printSummaryHint(out io.Writer, rows []historyRow) {
	for _, row := range rows {
		if row.summary != nil {
			// Unlike --until, --before also replaces a --before of the earlier command.
			fmt.Fprintf(out, "large revisions are summarized; to list all changes of revision %d, "+
				"add --since %[1]d --before %d --limit 0\n", row.Revision, row.Revision+1)
			return
		}
	}
}

// localTime converts the time of an attribution. Users copy its clock time into a moment, where a
// time without a zone is local.
func localTime(utc string) string {
	t, err := time.Parse(time.RFC3339, utc)
	if err != nil {
		return utc
	}
	return t.Local().Format("2006-01-02T15:04:05.000Z07:00")
}

func userOf(a *keyspb.Attribution) string {
	switch {
	case a.User != "":
		return terminal.Quote([]byte(a.User))
	case a.Certificate != "":
		return "cert:" + terminal.Quote([]byte(a.Certificate))
	}
	return "-"
}

// leaseCause returns the suffix for a change that the end of a lease has caused.
func leaseCause(c *keyspb.Change) string {
	switch c.Attribution.GetCause() {
	case keyspb.CauseLeaseExpired:
		return " (lease expired)"
	case keyspb.CauseLeaseRevoked:
		return " (lease revoked)"
	}
	return ""
}

// jsonHistory is the output of history -o json.
type jsonHistory struct {
	Changes         []jsonChange `json:"changes"`
	More            bool         `json:"more"`
	CompactRevision int64        `json:"compact_revision"`
}

type jsonChange struct {
	Type        string              `json:"type"`
	Revision    int64               `json:"revision"`
	Key         *string             `json:"key,omitempty"`
	KeyBase64   *string             `json:"key_base64,omitempty"`
	Version     int64               `json:"version,omitempty"`
	Lease       string              `json:"lease,omitempty"`
	Value       *string             `json:"value,omitempty"`
	ValueBase64 *string             `json:"value_base64,omitempty"`
	Attribution *keyspb.Attribution `json:"attribution,omitempty"`
	*jsonSummary
}

// jsonSummary has the fields of a change whose type is "summary".
type jsonSummary struct {
	Puts         int64   `json:"puts"`
	Deletes      int64   `json:"deletes"`
	Prefix       *string `json:"prefix,omitempty"`
	PrefixBase64 *string `json:"prefix_base64,omitempty"`
}

func historyJSON(all *historyList) jsonHistory {
	out := jsonHistory{
		Changes: []jsonChange{}, More: all.more, CompactRevision: all.compactRevision,
	}
	for _, c := range all.rows {
		if s := c.summary; s != nil {
			counts := &jsonSummary{Puts: s.puts, Deletes: s.deletes}
			counts.Prefix, counts.PrefixBase64 = terminal.JSONBytes(s.prefix)
			out.Changes = append(out.Changes, jsonChange{
				Type: "summary", Revision: c.Revision, Attribution: c.Attribution,
				jsonSummary: counts,
			})
			continue
		}
		row := jsonChange{
			Type: "delete", Revision: c.Revision, Version: c.Version, Attribution: c.Attribution,
		}
		if c.Key != nil {
			row.Key, row.KeyBase64 = terminal.JSONBytes(c.Key)
		}
		if !c.Deleted {
			row.Type = "put"
			row.Value, row.ValueBase64 = terminal.JSONBytes(c.Value)
		}
		if c.Lease != 0 {
			row.Lease = strconv.FormatUint(uint64(c.Lease), 16)
		}
		out.Changes = append(out.Changes, row)
	}
	return out
}
