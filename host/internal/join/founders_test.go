package join

import (
	"testing"

	"github.com/kvorum/kvorum/host/internal/hoststate"
)

// FuzzDecodeFounders checks that a member derives the same group ID from founders that it has
// received as the members that receive them from it.
func FuzzDecodeFounders(f *testing.F) {
	f.Add(Founders{[]hoststate.Peer{{Name: "a", ID: 1, Address: "a:1"}}, 1, 2}.Encode())
	f.Add("beside another group")
	f.Fuzz(func(t *testing.T, text string) {
		first := decodeFounders(text)
		if again := decodeFounders(first.Encode()); again.GroupID() != first.GroupID() {
			t.Errorf("%s decodes to %s", first.Encode(), again.Encode())
		}
	})
}
