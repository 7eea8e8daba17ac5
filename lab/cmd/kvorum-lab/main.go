// Command kvorum-lab tests Kvorum from outside.
package main

import "github.com/kvorum/kvorum/internal/cli/program"

var lab = &program.Program{
	Name:  "kvorum-lab",
	Short: "Test Kvorum with simulation and fault injection",
	Long: `kvorum-lab tests Kvorum with simulation and fault injection. It is a tool for developers,
and is not part of a release. See lab/README.md.`,
	Commands: []program.Command{
		{Name: "sim", Section: program.Common, New: newSimCommand},
		{Name: "hammer", Section: program.Common, New: newHammerCommand},
		{Name: "mutants", Section: program.Common, New: newMutantsCommand},
	},
}

func main() { lab.Main() }
