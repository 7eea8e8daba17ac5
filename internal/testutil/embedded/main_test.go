package embedded

import (
	"testing"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/assert"
)

func TestMain(m *testing.M) {
	assert.Enable()
	testrun.SetParallel(6)
	m.Run()
}
