package examples

import (
	"os"
	"testing"
)

// runInExamples runs the tests in the directory of the examples.
func runInExamples(m *testing.M) int {
	if err := os.Chdir("../../../examples"); err != nil {
		panic(err)
	}
	return m.Run()
}
