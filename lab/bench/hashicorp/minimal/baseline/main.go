package main

import "log"

func main() {
	n := 0
	n++
	log.Println(n)
}
