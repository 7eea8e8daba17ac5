package cdc

// Help and Examples are the help text of "kvorum changes".
const (
	Help = `Stream every change of the cluster's keys, in order, as one JSON object per line: the revision, the
key, its new and old value, its lease, and the time, user and address of the request. Delivery is at
least once: discard revisions that you have already processed.

A URL receives batches by POST and acknowledges them with a 2xx status. A file is appended to and
synced. Prefer either to a pipe, whose reader can lose changes. To resume, run the same command.

The command also works with etcd. See docs/guides/change-data-capture.md for the format and an example.`
	Examples = `  kvorum changes --to - --rev 1
  kvorum changes --to changes.jsonl --name users --prefix users/
  kvorum changes --to http://127.0.0.1:8080/changes --name search-index
  kvorum changes --to http://127.0.0.1:8080/changes --name audit --header-file /etc/kvorum/headers`
)
