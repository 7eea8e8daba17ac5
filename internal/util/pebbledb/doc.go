// Package pebbledb opens the Pebble databases of the store and of package host.
package pebbledb
