// Package app is the code of command hostapp, which also runs in the simulation.
package app
