// Package examples holds the example programs listed in README.md. Its tests run the commands in
// their READMEs verbatim: a few with "make suite NAME=test-e2e", and all with
// "make suite NAME=test-full".
package examples
