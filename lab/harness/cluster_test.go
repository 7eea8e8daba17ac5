package harness

import (
	"fmt"
	"os"
	"testing"
)

// errorCounter counts errors instead of failing the test.
type errorCounter struct {
	testing.TB
	errors int
}

func (t *errorCounter) Error(...any) { t.errors++ }

func TestUnexpectedExitFails(t *testing.T) {
	self, err := os.Executable()
	Must(t, err)
	for mayExit, want := range map[bool]int{false: 1, true: 0} {
		var counter errorCounter
		t.Run(fmt.Sprint("mayExit=", mayExit), func(t *testing.T) {
			counter.TB = t
			m := NewCluster(&counter, Config{
				Size: 1, Program: []string{self, "-test.list=^$", "--"}, MayExit: mayExit,
			}).Members[0]
			Must(t, m.Start())
			<-m.Done()
		})
		if counter.errors != want {
			t.Errorf("MayExit %t: got %d errors, want %d", mayExit, counter.errors, want)
		}
	}
}
