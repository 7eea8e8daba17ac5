package store

import (
	"testing"

	"github.com/kvorum/kvorum/internal/testutil/gctest"
)

func TestMain(m *testing.M) {
	gctest.CollectLess()
	m.Run()
}
