package command

import "google.golang.org/protobuf/encoding/protowire"

// AttributionBytes returns the number of bytes that an attribution adds to a command.
func AttributionBytes(source []byte) int {
	if len(source) == 0 {
		return 0
	}
	return protowire.SizeTag(extAttribution) + protowire.SizeBytes(len(source))
}

// AppendAttribution adds an attribution to an encoded command, unless source is empty.
func AppendAttribution(command, source []byte) []byte {
	if len(source) == 0 {
		return command
	}
	command = protowire.AppendTag(command, extAttribution, protowire.BytesType)
	return protowire.AppendBytes(command, source)
}
