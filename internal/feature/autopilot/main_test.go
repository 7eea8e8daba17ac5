package autopilot

import (
	"testing"

	"github.com/kvorum/kvorum/internal/testutil/membertest"
)

func TestMain(m *testing.M) { membertest.Main(m) }
