package terminal

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
)

// maxAnswerBytes limits the input that Confirm reads.
const maxAnswerBytes = 1000

// These errors are returned by Confirm.
var (
	// ErrNoTerminal indicates that there is no user to prompt, as in a script.
	ErrNoTerminal = errors.New("there is no terminal for the confirmation")
	// ErrDeclined indicates that the user typed something other than "yes", or interrupted.
	ErrDeclined = errors.New("canceled")
)

// Confirm prints warning and returns nil only if the user types "yes". Both in and out must be
// terminals: the input of a script is its data, and never a confirmation.
func Confirm(ctx context.Context, in io.Reader, out io.Writer, warning string) error {
	file, ok := in.(*os.File)
	if !ok || !Is(file) || !Is(out) {
		fmt.Fprintln(out, warning)
		return ErrNoTerminal
	}
	fmt.Fprintf(out, "%s Type yes to continue: ", warning)
	answer := make(chan string, 1)
	go func() { // blocks until the process exits if there is no input
		line, _ := bufio.NewReader(io.LimitReader(file, maxAnswerBytes)).ReadString('\n')
		answer <- strings.TrimSpace(line)
	}()
	select {
	case text := <-answer:
		if text == "yes" {
			return nil
		}
	case <-ctx.Done():
		fmt.Fprintln(out)
	}
	return ErrDeclined
}
