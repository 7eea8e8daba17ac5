package mvcc

import (
	"testing"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/assert"
)

func TestMain(m *testing.M) {
	testrun.CollectLess()
	assert.Enable()
	m.Run()
}
