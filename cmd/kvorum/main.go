package main

import "github.com/kvorum/kvorum/internal/commands"

func main() { commands.Main() }
