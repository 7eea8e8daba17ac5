package main

import (
	"path"
	"regexp"
	"strings"
)

// upgradeSteps returns the text under "Before you upgrade" in the changelog's first section.
func upgradeSteps(changelog string) string {
	_, text, _ := strings.Cut(changelog, "\n## ")
	text, _, _ = strings.Cut(text, "\n## ")
	_, text, _ = strings.Cut(text, "\n### Before you upgrade")
	text, _, _ = strings.Cut(text, "\n### ")
	return text
}

// hasStep reports whether the steps name, as code, the subject of a change such as
// "Config.Name: removed".
func hasStep(steps, change string) bool {
	subject, _, _ := strings.Cut(change, ":")
	subject = path.Base(subject)
	name := subject[strings.LastIndex(subject, ".")+1:]
	return regexp.MustCompile("[`./]" + regexp.QuoteMeta(name) + "`").MatchString(steps)
}
