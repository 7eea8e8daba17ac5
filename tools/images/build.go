package main

import (
	"bytes"
	"debug/buildinfo"
	"debug/elf"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/kvorum/kvorum/tools/internal/licenses"
)

// fixedTime is the modification time of all files. It is also the creation time of an image whose
// binary has no version control information.
var fixedTime = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

// inputs selects the binaries of one architecture.
type inputs struct{ root, dist, version, arch string }

// image is a built image and the name under which it is loaded.
type image struct {
	v1.Image
	reference string
	// aliases are further names. Only manifest.json has them: Podman loads no index with several.
	aliases []string
}

// build assembles an image of two layers: the base files, which all images share, and the programs.
func (d definition) build(in inputs) (image, error) {
	files := slices.Clone(d.files)
	if d.shell != nil {
		shell, err := d.shell(in)
		if err != nil {
			return image{}, err
		}
		files = append(files, shell...)
	}
	var built []*buildinfo.BuildInfo
	for _, p := range d.programs {
		data, info, err := readProgram(filepath.Join(in.dist, p.name+"-linux-"+in.arch), in.arch)
		if err != nil {
			return image{}, err
		}
		files = append(files, file{path: p.path, mode: 0o755, data: data})
		built = append(built, info)
	}
	terms, err := licenses.Text(in.root, built)
	if err != nil {
		return image{}, err
	}
	files = append(files, file{path: "usr/share/licenses/kvorum/LICENSE", mode: 0o644, data: terms})
	base, err := baseFiles()
	if err != nil {
		return image{}, err
	}
	config, err := d.configFile(in, built[0])
	if err != nil {
		return image{}, err
	}
	img, err := assemble(config, base, files)
	name := d.repository + ":"
	if !d.etcdTag {
		return image{Image: img, reference: name + in.version}, err
	}
	etcd := built[len(built)-1].Main.Version
	return image{img, name + etcdTag(etcd, in.version), []string{name + etcd}}, err
}

// etcdTag returns a semantic version such as 3.7.3-kvorum.0.2.0. It sorts after Kubernetes' builds
// of the same etcd release (3.7.3-0), so kubeadm treats the change as an upgrade.
func etcdTag(etcdVersion, version string) string {
	return strings.TrimPrefix(etcdVersion, "v") + "-kvorum." + version
}

// readProgram reads a binary and checks that it can run in an image without a C library.
func readProgram(path, arch string) ([]byte, *buildinfo.BuildInfo, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: run make images", err)
	}
	info, err := buildinfo.Read(bytes.NewReader(data))
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", path, err)
	}
	if got := setting(info, "GOOS") + "/" + setting(info, "GOARCH"); got != "linux/"+arch {
		return nil, nil, fmt.Errorf("%s is built for %s: expected linux/%s", path, got, arch)
	}
	binary, err := elf.NewFile(bytes.NewReader(data))
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", path, err)
	}
	isLoader := func(p *elf.Prog) bool { return p.Type == elf.PT_INTERP }
	if slices.ContainsFunc(binary.Progs, isLoader) {
		return nil, nil, fmt.Errorf("%s is linked dynamically: build it with CGO_ENABLED=0", path)
	}
	return data, info, nil
}

func setting(info *buildinfo.BuildInfo, key string) string {
	for _, s := range info.Settings {
		if s.Key == key {
			return s.Value
		}
	}
	return ""
}

func (d definition) configFile(in inputs, main *buildinfo.BuildInfo) (*v1.ConfigFile, error) {
	c := &v1.ConfigFile{
		OS: "linux", Architecture: in.arch, Created: v1.Time{Time: fixedTime},
		RootFS: v1.RootFS{Type: "layers"}, Config: d.config,
	}
	c.Config.Env = slices.Concat(baseEnv, d.config.Env)
	c.Config.Labels = map[string]string{
		"org.opencontainers.image.title":       d.name,
		"org.opencontainers.image.description": d.description,
		"org.opencontainers.image.version":     in.version,
	}
	if revision := setting(main, "vcs.revision"); revision != "" {
		c.Config.Labels["org.opencontainers.image.revision"] = revision
		committed, err := time.Parse(time.RFC3339, setting(main, "vcs.time"))
		if err != nil {
			return nil, err
		}
		c.Created.Time = committed
	}
	return c, nil
}

// assemble returns an image with uncompressed layers, like the output of "docker save". Docker and
// Podman compress the layers when they push them.
func assemble(config *v1.ConfigFile, layers ...[]file) (v1.Image, error) {
	img := mutate.MediaType(empty.Image, types.OCIManifestSchema1)
	img, err := mutate.ConfigFile(mutate.ConfigMediaType(img, types.OCIConfigJSON), config)
	if err != nil {
		return nil, err
	}
	for _, files := range layers {
		var layer bytes.Buffer
		if err := writeTar(&layer, files); err != nil {
			return nil, err
		}
		if img, err = mutate.Append(img, mutate.Addendum{
			Layer:   static.NewLayer(layer.Bytes(), types.OCIUncompressedLayer),
			History: v1.History{Created: config.Created, CreatedBy: "make images"},
		}); err != nil {
			return nil, err
		}
	}
	return img, nil
}
