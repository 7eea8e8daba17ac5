package member

import (
	"testing"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/assert"
)

func TestMain(m *testing.M) {
	assert.Enable()
	testrun.SetParallel(4)
	testrun.CollectLess()
	m.Run()
}
