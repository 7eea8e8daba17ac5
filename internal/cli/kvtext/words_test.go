package kvtext

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

func TestQuotes(t *testing.T) {
	for line, want := range map[string][]string{
		`put k '{"a": "b\n"}'`:    {"put", "k", `{"a": "b\n"}`},
		`put '#k' ''`:             {"put", "#k", ""},
		`put it's "'v'"`:          {"put", "it's", "'v'"},
		"put k `v`":               {"put", "k", "`v`"},
		"value(`k 1`) = `v`":      {"value", "k 1", "=", "v"},
		`del a --range-end='b c'`: {"del", "a", "--range-end=b c"},
		`put k a="b"`:             {"put", "k", `a="b"`},
	} {
		if got, err := SplitWords(line); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %q, %v; want %q", line, got, err, want)
		}
	}
}

func TestTxnTextIsRejectedWithItsReason(t *testing.T) {
	for text, want := range map[string]string{
		"\nput k 'v":                                "lacks the closing quote",
		"\nput color #fff":                          "is a comment unless you quote it",
		"\nput k v --lease ''":                      "--lease is empty",
		"\nput a 1\n\n\nput b 1":                    "third empty line",
		"if\nmod a = 1\nthen\nget a\nif\nmod b = 1": `a second "if"`,
	} {
		if _, err := ParseTxn(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestOperandMayStartWithADash(t *testing.T) {
	req, err := ParseTxn("value(\"k\") = \"-5\"\n\nget k")
	if err != nil || string(req.Compare[0].GetValue()) != "-5" {
		t.Errorf("got %v, %v", req, err)
	}
}

func TestLeaseIDFromJSONWorksInATransaction(t *testing.T) {
	for _, id := range []int64{0x10, 0x7587862094606155, 714462384273835555, -2} {
		text, err := json.Marshal(EventJSON(&mvccpb.Event{Kv: &mvccpb.KeyValue{Lease: id}}))
		if err != nil {
			t.Fatal(err)
		}
		var event struct{ KV map[string]any } // numbers become float64, as in JavaScript
		if err := json.Unmarshal(text, &event); err != nil {
			t.Fatal(err)
		}
		req, err := ParseTxn(fmt.Sprintf("lease k = %s\n\nput k v --lease %[1]s",
			event.KV["lease_id"]))
		if err != nil || req.Compare[0].GetLease() != id ||
			req.Success[0].GetRequestPut().Lease != id {
			t.Errorf("%s: got %v, %v", text, req, err)
		}
	}
}
