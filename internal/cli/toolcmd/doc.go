// Package toolcmd has the commands for development and testing: up, inspect and hammer.
package toolcmd
