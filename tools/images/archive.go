package main

import (
	"archive/tar"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"path"
	"slices"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// file is an entry of a tar archive.
type file struct {
	// path is relative. It ends with a slash for a directory.
	path string
	mode int64
	// owner is the user ID and the group ID.
	owner int
	data  []byte
	// link is the target of a symbolic link.
	link string
}

// writeTar writes the files and their parent directories, sorted by path.
func writeTar(w io.Writer, files []file) error {
	byPath := map[string]file{}
	for _, f := range files {
		for dir := path.Dir(path.Clean(f.path)); dir != "."; dir = path.Dir(dir) {
			byPath[dir+"/"] = file{path: dir + "/", mode: 0o755}
		}
	}
	for _, f := range files {
		byPath[f.path] = f
	}
	out := tar.NewWriter(w)
	for _, name := range slices.Sorted(maps.Keys(byPath)) {
		f := byPath[name]
		header := &tar.Header{
			Typeflag: tar.TypeReg, Name: name, Linkname: f.link, Size: int64(len(f.data)),
			Mode: f.mode, Uid: f.owner, Gid: f.owner, ModTime: fixedTime,
		}
		if strings.HasSuffix(name, "/") {
			header.Typeflag = tar.TypeDir
		} else if f.link != "" {
			header.Typeflag = tar.TypeSymlink
		}
		if err := out.WriteHeader(header); err != nil {
			return err
		}
		if _, err := out.Write(f.data); err != nil {
			return err
		}
	}
	return out.Close()
}

// writeArchive writes the image as an OCI image layout with Docker's manifest.json.
func (img image) writeArchive(w io.Writer) error {
	manifest, err1 := img.Manifest()
	rawManifest, err2 := img.RawManifest()
	digest, err3 := img.Digest()
	config, err4 := img.RawConfigFile()
	index, err5 := img.index()
	if err := errors.Join(err1, err2, err3, err4, err5); err != nil {
		return err
	}
	files := []file{
		{path: "oci-layout", data: []byte(`{"imageLayoutVersion":"1.0.0"}`)},
		{path: "index.json", data: index},
		{path: blobPath(digest), data: rawManifest},
		{path: blobPath(manifest.Config.Digest), data: config},
	}
	docker := tarball.Descriptor{
		Config:   blobPath(manifest.Config.Digest),
		RepoTags: append([]string{img.reference}, img.aliases...),
	}
	for _, l := range manifest.Layers {
		data, err := img.readLayer(l.Digest)
		if err != nil {
			return err
		}
		files = append(files, file{path: blobPath(l.Digest), data: data})
		docker.Layers = append(docker.Layers, blobPath(l.Digest))
	}
	dockerManifest, err := json.Marshal(tarball.Manifest{docker})
	if err != nil {
		return err
	}
	files = append(files, file{path: "manifest.json", data: dockerManifest})
	for i := range files {
		files[i].mode = 0o644
	}
	return writeTar(w, files)
}

// index returns the contents of index.json. containerd reads the image's name from its own
// annotation, and Podman reads it from either.
func (img image) index() ([]byte, error) {
	config, err := img.ConfigFile()
	if err != nil {
		return nil, err
	}
	return mutate.AppendManifests(empty.Index, mutate.IndexAddendum{
		Add: img.Image,
		Descriptor: v1.Descriptor{
			Platform: config.Platform(),
			Annotations: map[string]string{
				"io.containerd.image.name":          img.reference,
				"org.opencontainers.image.ref.name": img.reference,
			},
		},
	}).RawManifest()
}

func (img image) readLayer(digest v1.Hash) ([]byte, error) {
	layer, err := img.LayerByDigest(digest)
	if err != nil {
		return nil, err
	}
	r, err := layer.Compressed() // the blob as stored
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

func blobPath(digest v1.Hash) string { return path.Join("blobs", digest.Algorithm, digest.Hex) }
