// Package examples holds the example programs listed in README.md. Its tests run the commands in
// their READMEs verbatim: a few with "make test-e2e", and all with "make test-full".
package examples
