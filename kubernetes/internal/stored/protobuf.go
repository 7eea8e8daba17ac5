package stored

import (
	"bytes"
	"errors"
	"maps"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/scheme"
)

// Each release of Kubernetes adds fields, and the types that this program was built with drop those
// that they lack. An object would then return without a part of its specification. This file keeps
// such fields in their wire format, and puts them back into the request that creates the object.

// message is implemented by all built-in types.
type message interface {
	runtime.Object
	Marshal() ([]byte, error)
	Unmarshal([]byte) error
}

func (o *Object) decodeProtobuf(data []byte) error {
	var envelope runtime.Unknown
	if err := envelope.Unmarshal(data[len(protobufPrefix):]); err != nil {
		return err
	}
	blank, err := scheme.Scheme.New(envelope.GroupVersionKind())
	if err != nil {
		return err
	}
	typed, ok := blank.(message)
	if !ok {
		return errors.New("not a protobuf type")
	}
	if err := typed.Unmarshal(envelope.Raw); err != nil {
		return err
	}
	known, err := typed.Marshal()
	if err != nil {
		return err
	}
	graft(known, envelope.Raw, known, func(f wireField) {
		o.original, o.known = envelope.Raw, known
		if !bytes.Equal(f.value, []byte{0}) && len(f.value) > 0 {
			o.Unknown += string(f.appendTo(nil))
		}
	})
	typed.GetObjectKind().SetGroupVersionKind(envelope.GroupVersionKind())
	return o.setContent(typed)
}

// Encode returns the body and the media type of a request that creates edited, which is a modified
// copy of o.
func (o *Object) Encode(
	edited *unstructured.Unstructured,
) (body []byte, mediaType string, _ error) {
	if o.original == nil {
		body, err := edited.MarshalJSON()
		return body, runtime.ContentTypeJSON, err
	}
	typed, err := scheme.Scheme.New(edited.GroupVersionKind())
	if err != nil {
		return nil, "", err
	}
	err = runtime.DefaultUnstructuredConverter.FromUnstructured(edited.Object, typed)
	if err != nil {
		return nil, "", err
	}
	raw, err := typed.(message).Marshal()
	if err != nil {
		return nil, "", err
	}
	envelope := runtime.Unknown{Raw: graft(raw, o.original, o.known, func(wireField) {})}
	envelope.SetGroupVersionKind(edited.GroupVersionKind())
	body, err = envelope.Marshal()
	return append([]byte(protobufPrefix), body...), runtime.ContentTypeProtobuf, err
}

// graft returns edited with the fields that original has and known lacks, at any depth, and passes
// each of them to visit. The elements of a repeated field are matched by their position.
func graft(edited, original, known []byte, visit func(wireField)) []byte {
	if bytes.Equal(original, known) {
		return edited // this also keeps strings from being taken for messages
	}
	editedFields, isEditedValid := parseMessage(edited)
	originalFields, isOriginalValid := parseMessage(original)
	knownFields, isKnownValid := parseMessage(known)
	if !isEditedValid || !isOriginalValid || !isKnownValid {
		return edited
	}
	var out []byte
	for _, number := range sortedNumbers(editedFields) {
		all, before, after := editedFields[number], originalFields[number], knownFields[number]
		for i, f := range all {
			if f.kind == protowire.BytesType && len(before) == len(all) && len(after) == len(all) {
				f.value = graft(f.value, before[i].value, after[i].value, visit)
			}
			out = f.appendTo(out)
		}
	}
	for _, number := range sortedNumbers(originalFields) {
		if len(knownFields[number]) > 0 {
			continue
		}
		for _, f := range originalFields[number] {
			visit(f)
			out = f.appendTo(out)
		}
	}
	return out
}

// wireField is a field of a protobuf message. value excludes the length of a length-delimited one.
type wireField struct {
	number protowire.Number
	kind   protowire.Type
	value  []byte
}

func (f wireField) appendTo(out []byte) []byte {
	out = protowire.AppendTag(out, f.number, f.kind)
	if f.kind == protowire.BytesType {
		return protowire.AppendBytes(out, f.value)
	}
	return append(out, f.value...)
}

func parseMessage(data []byte) (_ map[protowire.Number][]wireField, isValid bool) {
	fields := map[protowire.Number][]wireField{}
	for len(data) > 0 {
		number, kind, size := protowire.ConsumeField(data)
		if size < 0 {
			return nil, false
		}
		_, _, tagSize := protowire.ConsumeTag(data)
		f := wireField{number: number, kind: kind, value: data[tagSize:size]}
		if kind == protowire.BytesType {
			f.value, _ = protowire.ConsumeBytes(f.value)
		}
		fields[number] = append(fields[number], f)
		data = data[size:]
	}
	return fields, true
}

func sortedNumbers(fields map[protowire.Number][]wireField) []protowire.Number {
	return slices.Sorted(maps.Keys(fields))
}
