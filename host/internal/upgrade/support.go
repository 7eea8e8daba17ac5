package upgrade

import (
	"fmt"

	"github.com/kvorum/kvorum/host/internal/hoststate"
)

// support is what a member announces in the handshake of each Raft connection. Announcements are
// not replicated, because a member can be rolled back at any time. Release 8451e20 announces
// nothing, which decodes to level 0.
type support struct {
	hoststate.Versions
	hold bool // Config.Hold
}

const supportFormat = "level=%d version=%d hold=%t"

func (s support) encode() string { return fmt.Sprintf(supportFormat, s.Level, s.Version, s.hold) }

func decodeSupport(text string) (s support) {
	if _, err := fmt.Sscanf(text, supportFormat, &s.Level, &s.Version, &s.hold); err != nil {
		return support{}
	}
	return s
}
