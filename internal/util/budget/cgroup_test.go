package budget

import (
	"strings"
	"testing"
	"testing/fstest"
)

const (
	v2Mount = "29 23 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n"
	v1Mount = "37 36 0:33 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu\n" +
		"40 36 0:36 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n" +
		"46 36 0:42 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n"
	v1Unlimited = "9223372036854771712"
)

// fakeRoot returns a file system with the given /proc files. Each of files is NAME=CONTENT, with a
// name below /sys/fs/cgroup.
func fakeRoot(groups, mounts string, files ...string) fstest.MapFS {
	root := fstest.MapFS{
		"proc/self/cgroup": {Data: []byte(groups)}, "proc/self/mountinfo": {Data: []byte(mounts)},
	}
	for _, file := range files {
		name, content, _ := strings.Cut(file, "=")
		root["sys/fs/cgroup/"+name] = &fstest.MapFile{Data: []byte(content + "\n")}
	}
	return root
}

func TestCgroupLimit(t *testing.T) {
	const failure = -1
	for name, c := range map[string]struct {
		root fstest.MapFS
		want int64
	}{
		"not Linux":    {fstest.MapFS{}, 0},
		"v2 container": {fakeRoot("0::/\n", v2Mount, "memory.max=500", "memory.high=max"), 500},
		"v2 unlimited": {fakeRoot("0::/\n", v2Mount, "memory.max=max", "memory.high=max"), 0},
		"v2 high":      {fakeRoot("0::/\n", v2Mount, "memory.max=500", "memory.high=400"), 400},
		"v2 parent": {
			fakeRoot("0::/a/b/c\n", v2Mount, "a/memory.max=900", "a/b/memory.max=300",
				"a/b/c/memory.max=max", "a/other/memory.max=1"), 300,
		},
		"v2 controller enabled only above": {
			fakeRoot("0::/a/b:c\n", v2Mount, "a/memory.max=900", "a/b:c/cgroup.procs=1"), 900,
		},
		"v1 beside v2": {
			fakeRoot("4:memory:/a/b\n1:cpu:/\n0::/\n", v1Mount, "unified/memory.max=1",
				"memory/memory.limit_in_bytes="+v1Unlimited, "memory/a/memory.limit_in_bytes=700",
				"memory/a/b/memory.limit_in_bytes=800"), 700,
		},
		"v1 unlimited": {
			fakeRoot("4:memory:/\n", v1Mount, "memory/memory.limit_in_bytes="+v1Unlimited,
				"memory/memory.stat=rss 5\nhierarchical_memory_limit "+v1Unlimited), 0,
		},
		"v1 container with a hidden parent": {
			fakeRoot("4:cpu,memory:/pod 1/x\n",
				`40 36 0:36 /pod\0401/x /sys/fs/cgroup/memory ro - cgroup cgroup rw,cpu,memory`,
				"memory/memory.limit_in_bytes="+v1Unlimited,
				"memory/memory.stat=rss 5\nhierarchical_memory_limit 600\ntotal_rss 5"), 600,
		},
		"not mounted":           {fakeRoot("0::/\n", ""), failure},
		"outside the namespace": {fakeRoot("0::/../a\n", v2Mount, "memory.max=500"), failure},
		"missing directory":     {fakeRoot("0::/a\n", v2Mount, "memory.max=500"), failure},
		"malformed limit":       {fakeRoot("0::/\n", v2Mount, "memory.max=1G"), failure},
	} {
		got, err := CgroupLimit(c.root)
		if err != nil {
			got = failure
		}
		if got != c.want {
			t.Errorf("%s: got %d, %v; want %d", name, got, err, c.want)
		}
	}
}

func TestMountsAreReadOnlyForANewGroup(t *testing.T) {
	const failure = -1
	var c Cgroup
	for i, step := range []struct {
		group, file string
		hasMounts   bool
		want        int64
	}{
		{"a", "a/memory.max=500", true, 500},
		{"a", "a/memory.max=600", false, 600},
		{"a", "a/memory.high=400", false, 400},
		{"a", "b/memory.max=700", false, failure}, // the directory is gone
		{"b", "b/memory.max=700", false, failure},
		{"b", "b/memory.max=700", true, 700},
	} {
		root := fakeRoot("0::/"+step.group+"\n", v2Mount, step.file)
		if !step.hasMounts {
			delete(root, "proc/self/mountinfo")
		}
		got, err := c.Limit(root)
		if err != nil {
			got = failure
		}
		if got != step.want {
			t.Errorf("step %d: got %d, %v; want %d", i, got, err, step.want)
		}
	}
}

// FuzzCgroupLimit checks that the search ends, and finds no other limit than the one that exists.
func FuzzCgroupLimit(f *testing.F) {
	f.Add("0::/a\n", v2Mount)
	f.Add("0::/a/..\n", "1 1 0:1 / / rw - cgroup2 none rw")
	f.Fuzz(func(t *testing.T, groups, mounts string) {
		if got, _ := CgroupLimit(fakeRoot(groups, mounts, "a/memory.max=5")); got != 0 && got != 5 {
			t.Errorf("got %d", got)
		}
	})
}
