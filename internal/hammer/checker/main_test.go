package checker

import (
	"testing"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

func TestMain(m *testing.M) {
	testrun.CollectLess()
	m.Run()
}
