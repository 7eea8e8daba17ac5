package kvorum_test

import (
	"testing"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

func TestMain(m *testing.M) {
	testrun.SetParallel(6)
	m.Run()
}
