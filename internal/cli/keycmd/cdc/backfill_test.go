package cdc_test

import (
	"github.com/kvorum/kvorum/internal/cli/backupcmd/backfill"
	"github.com/kvorum/kvorum/internal/cli/keycmd/cdc"
)

func init() { cdc.OpenArchive = backfill.Open }
