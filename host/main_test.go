package host_test

import (
	"testing"

	"github.com/kvorum/kvorum/internal/testutil/gctest"
	"github.com/kvorum/kvorum/internal/testutil/paralleltest"
)

func TestMain(m *testing.M) {
	paralleltest.SetDefault(6)
	gctest.CollectLess()
	m.Run()
}
