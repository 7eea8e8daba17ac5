// Package backupcmd has the commands that need the storage engine or the S3 client to verify and
// restore backups, and adds such parts to the commands of kvorumctl. The commands that restore
// share newmember.go, which reads the flags of the member whose data directory they create.
package backupcmd
