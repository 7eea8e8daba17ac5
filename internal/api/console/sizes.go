package console

import (
	"strings"
	"time"

	"github.com/kvorum/kvorum/client/keyspb"
)

const (
	sizesPath = dataPath + "sizes"

	defaultSizeRows      = 30
	defaultGrowthSeconds = 60 * 60
	maxGrowthSeconds     = 365 * 24 * 60 * 60
)

// sizes is the response of sizesPath; see keyspb.SizesResponse.
type sizes struct {
	Revision          int64     `json:"revision"`
	SinceRevision     int64     `json:"since_revision"`
	SinceUnixMillis   int64     `json:"since_unix_millis,omitempty"`
	Shortened         bool      `json:"since_shortened"`
	CompactableBytes  int64     `json:"compactable_bytes"`
	RankingErrorBytes int64     `json:"ranking_error_bytes"`
	Rows              []sizeRow `json:"rows"`
}

type sizeRow struct {
	Name            []byte `json:"name"`
	Kind            string `json:"kind"`
	Keys            int64  `json:"keys"`
	LiveBytes       int64  `json:"live_bytes"`
	HistoryBytes    int64  `json:"history_bytes"`
	GrowthBytes     int64  `json:"growth_bytes"`
	LiveGrowthBytes int64  `json:"live_growth_bytes"`
	KeyGrowth       int64  `json:"key_growth"`
}

// sizes returns the size of a prefix, and of the largest rows of the next level.
func (h *handler) sizes(q *query) (any, error) {
	span := time.Duration(q.number("seconds", defaultGrowthSeconds, maxGrowthSeconds)) * time.Second
	now, _ := h.member.Local.Now()
	req := &keyspb.SizesRequest{
		Prefix: []byte(q.text("prefix")), Separator: []byte(q.text("delimiter")), Depth: 1,
		Limit:    uint32(q.limit(defaultSizeRows, keyspb.MaxSizeRows)),
		Since:    &keyspb.Moment{UnixMillis: now.Add(-span).UnixMilli()},
		ByGrowth: isOn(q.text("by_growth")), Serializable: q.stale(),
	}
	if q.err != nil {
		return nil, nil
	}
	resp, err := h.member.Keys.Sizes(q.r.Context(), req)
	if err != nil {
		return nil, err
	}
	return sizes{
		Revision: resp.Header.Revision, SinceRevision: resp.Since.Revision,
		SinceUnixMillis: resp.Since.UnixMillis, Shortened: resp.Shortened,
		CompactableBytes: resp.CompactableBytes, RankingErrorBytes: resp.RankingErrorBytes,
		Rows: list(resp.Rows, func(r *keyspb.SizeRow) sizeRow {
			return sizeRow{
				Name: r.Name, Kind: strings.ToLower(r.Kind.String()), Keys: r.Keys,
				LiveBytes: r.LiveBytes, HistoryBytes: r.HistoryBytes, GrowthBytes: r.GrowthBytes,
				LiveGrowthBytes: r.LiveGrowthBytes, KeyGrowth: r.KeyGrowth,
			}
		}),
	}, nil
}
