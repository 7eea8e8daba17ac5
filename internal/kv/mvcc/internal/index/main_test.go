package index

import (
	"testing"

	"github.com/kvorum/kvorum/internal/util/assert"
)

func TestMain(m *testing.M) {
	assert.Enable()
	m.Run()
}
