package server

import (
	"testing"

	"github.com/kvorum/kvorum/internal/testutil/paralleltest"
)

func TestMain(m *testing.M) {
	paralleltest.SetDefault(4)
	m.Run()
}
