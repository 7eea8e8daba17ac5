package main

import (
	"errors"

	"github.com/spf13/cobra"
)

// interruptible wraps a command that only reads files and does not use its context. After a signal,
// the result returns without waiting for the command, so that the process exits.
func interruptible(run func(*cobra.Command, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		done := make(chan error, 1)
		go func() { done <- run(cmd, args) }()
		select {
		case err := <-done:
			return err
		case <-cmd.Context().Done():
			return errors.New("interrupted before all data was read")
		}
	}
}
