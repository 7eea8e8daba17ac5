package raftadmincmd

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// Format returns the final response of a call in human-readable form, as a line or as table rows.
func Format(m protoreflect.Message) (text string, rows [][]string) {
	text = Text(m)
	switch name := m.Descriptor().Name(); name {
	case "AwaitResponse":
		text = "done"
		if f := m.Descriptor().Fields().ByName("index"); m.Get(f).Uint() != 0 {
			text = "index: " + m.Get(f).String()
		}
	case "ForgetResponse":
		text = "done"
	case "LastContactResponse":
		text += " (" + Since(m.Get(m.Descriptor().Fields().ByName("unix_nano")).Int(),
			time.Now()) + ")"
	case "StatsResponse", "GetConfigurationResponse":
		return "", append([][]string{}, Rows(m)...)
	}
	return text, nil
}

// Since formats a last-contact time and its age. A server that has had no contact with a leader
// reports 0 or a time before 1970.
func Since(unixNano int64, now time.Time) string {
	if unixNano <= 0 {
		return "never"
	}
	at := time.Unix(0, unixNano)
	return at.UTC().Format(time.RFC3339Nano) + ", " +
		max(now.Sub(at), 0).Round(time.Millisecond).String() + " ago"
}

// Text formats all fields of a message, including zero values, with enum values by name.
func Text(m protoreflect.Message) string {
	var out []string
	for _, f := range fieldsByNumber(m.Descriptor()) {
		out = append(out, string(f.Name())+": "+valueText(f, m.Get(f)))
	}
	return strings.Join(out, " ")
}

func valueText(f protoreflect.FieldDescriptor, v protoreflect.Value) string {
	switch f.Kind() {
	case protoreflect.StringKind:
		return fmt.Sprintf("%q", v.String())
	case protoreflect.BytesKind:
		return fmt.Sprintf("%q", v.Bytes())
	case protoreflect.EnumKind:
		return enumText(f, v.Enum())
	}
	return v.String()
}

// enumText returns the name of an enum value, or its number if the value is unknown.
func enumText(f protoreflect.FieldDescriptor, n protoreflect.EnumNumber) string {
	if v := f.Enum().Values().ByNumber(n); v != nil {
		return string(v.Name())
	}
	return fmt.Sprint(n)
}

// Rows formats the only field of a message as a table: a map sorted by key, or a list of messages
// below a header row.
func Rows(m protoreflect.Message) (rows [][]string) {
	f := m.Descriptor().Fields().Get(0)
	if f.IsMap() {
		m.Get(f).Map().Range(func(k protoreflect.MapKey, v protoreflect.Value) bool {
			rows = append(rows, []string{k.String(), v.String()})
			return true
		})
		slices.SortFunc(rows, slices.Compare)
		return rows
	}
	columns := fieldsByNumber(f.Message())
	slices.Reverse(columns[:2]) // put the ID column first
	var heads []string
	for _, c := range columns {
		heads = append(heads, strings.ToUpper(string(c.Name())))
	}
	rows = append(rows, heads)
	list := m.Get(f).List()
	for i := range list.Len() {
		var cells []string
		for _, c := range columns {
			cells = append(cells, strings.Trim(valueText(c, list.Get(i).Message().Get(c)), `"`))
		}
		rows = append(rows, cells)
	}
	return rows
}

// JSON converts a message for -o json. It includes all fields under their protobuf names, with enum
// values by name.
func JSON(m protoreflect.Message) any {
	out := make(map[string]any)
	for _, f := range fieldsByNumber(m.Descriptor()) {
		v := m.Get(f)
		switch name := string(f.Name()); {
		case f.IsMap():
			object := make(map[string]string)
			v.Map().Range(func(k protoreflect.MapKey, v protoreflect.Value) bool {
				object[k.String()] = v.String()
				return true
			})
			out[name] = object
		case f.IsList():
			items := []any{}
			for i := range v.List().Len() {
				items = append(items, JSON(v.List().Get(i).Message()))
			}
			out[name] = items
		case f.Kind() == protoreflect.EnumKind:
			out[name] = enumText(f, v.Enum())
		case m.Descriptor().Name() == "AwaitResponse" && name == "error":
			// Omit the error field; it is reported through the exit status.
		default:
			out[name] = v.Interface()
		}
	}
	return out
}
