package main

import "github.com/kvorum/kvorum/internal/cli/ctl"

func main() { ctl.Kvorumctl.Main() }
