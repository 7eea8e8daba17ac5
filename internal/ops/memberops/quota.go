package memberops

import (
	"context"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

// QuotaStatus returns "ok", or the reason why a prefix quota rejects writes.
func QuotaStatus(q *keyspb.Quota) string {
	switch {
	case q.MaxKeys > 0 && q.Keys > q.MaxKeys, q.MaxBytes > 0 && q.Bytes > q.MaxBytes:
		return "exceeded"
	case q.MaxKeys > 0 && q.Keys == q.MaxKeys, q.MaxBytes > 0 && q.Bytes == q.MaxBytes:
		return "full"
	case q.Rejecting:
		return "rejecting"
	}
	return "ok"
}

// fullQuotas returns the prefixes of the quotas that reject writes on a member. There are none if
// the member has no quotas, like etcd, or if the caller may not read them.
func fullQuotas(ctx context.Context, conn *client.Client) (prefixes []string) {
	resp, err := conn.QuotaList(ctx, &keyspb.QuotaListRequest{Serializable: true})
	if err != nil {
		return nil
	}
	for _, q := range resp.Quotas {
		if QuotaStatus(q) != "ok" {
			prefixes = append(prefixes, terminal.Quote(q.Prefix))
		}
	}
	return prefixes
}

// QuotaLine names the prefix quotas that are full on any member. It returns "" if there are none.
func QuotaLine(rows []Status) string {
	var prefixes []string
	for _, row := range rows {
		prefixes = append(prefixes, row.FullQuotas...)
	}
	if len(prefixes) == 0 {
		return ""
	}
	slices.Sort(prefixes)
	return "Warning: a full prefix quota rejects writes under " +
		strings.Join(slices.Compact(prefixes), ", ") + progname.Adapt(`; see "kvorum quota list".`)
}
