package memberops

import "testing"

func TestParseIDAcceptsEtcdsDecimalForm(t *testing.T) {
	for _, text := range []string{"8e9e05c52164694d", "0x8e9e05c52164694d", "10276657743932975437"} {
		if id, err := ParseID(text); id != 0x8e9e05c52164694d || err != nil {
			t.Errorf("%s: got %x, %v", text, id, err)
		}
	}
}
