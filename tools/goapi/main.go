// Command goapi checks the Go API for backward compatibility. It records the module's exported API,
// and compares the current API with the latest release's record. An incompatible change needs an
// upgrade step in the changelog.
//
//	cd tools && go run ./goapi -write ../testdata/releases/NAME/api.txt
//	cd tools && go run ./goapi ../testdata/releases/NAME/api.txt
package main

import (
	"flag"
	"fmt"
	"os"
)

func main() {
	write := flag.String("write", "", "write the API to this `file`")
	root := flag.String("root", "..", "the module's `directory`")
	flag.Parse()
	if (*write == "") == (flag.NArg() == 0) || flag.NArg() > 1 {
		fmt.Fprintln(
			os.Stderr,
			"usage: goapi [-root DIRECTORY] -write FILE, or goapi [-root DIRECTORY] FILE",
		)
		os.Exit(2)
	}
	var err error
	if *write != "" {
		err = writeAPI(*root, *write)
	} else {
		err = compare(*root, flag.Arg(0))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "goapi:", err)
		os.Exit(1)
	}
}
