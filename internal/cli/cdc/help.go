package cdc

// Help and Examples are the help text of "kvorum changes".
const (
	Help = `Stream every change of the cluster's keys, in order, as one JSON object per line: the
revision, the key, its new and old value, its lease, and the time, user and address of the
request. The last change of a revision has "last":true. A "progress" line reports the
revision up to which everything has been sent. Delivery is at least once: discard revisions
that you have already processed.

A URL receives batches by POST and acknowledges them with a 2xx status. Failed requests
are retried with exponential backoff, and a 413 response splits the batch. Put credentials
in --header-file, which keeps them out of the process list.

A file is appended to and synced. It is reopened when it is rotated, truncated or deleted.

With a pipe and --name, a batch counts as delivered once the reader has also read the next
one. The command exits when the reader closes the pipe. A reader that reads ahead of its
work, such as a pipeline of several programs, can still lose changes: use a URL or a file.

The cluster stores the acknowledged position under --name. The same command resumes there
on any machine, and a second instance waits until the first has exited. A file needs no
name: delivery resumes at its end.

Changes that have been compacted are read from --archive. Otherwise, and after the cluster
was restored or replaced, the consumer receives the full state between the lines "state"
and "state_end", followed by all later changes.

The command also works with etcd. See docs/guides/change-data-capture.md for the format and an example.`
	Examples = `  kvorum changes --to - --rev 1
  kvorum changes --to changes.jsonl --prefix users/
  kvorum changes --to http://127.0.0.1:8080/changes --name search-index
  kvorum changes --to http://127.0.0.1:8080/changes --header-file /etc/kvorum/headers
  kvorum changes --to - --rev 1 --archive /mnt/backup/kvorum`
)
