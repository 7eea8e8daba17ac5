package main

import (
	"log"
	"os"

	"github.com/kvorum/kvorum/lab/suites/procedures/operator/hostapp/app"
)

func main() {
	if err := app.Run(os.Args[1:], os.Stderr); err != nil {
		log.Fatal(err)
	}
}
