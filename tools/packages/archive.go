package main

import (
	"archive/tar"
	"archive/zip"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// archive builds a portable archive: zip for Windows, tar.gz otherwise.
func (r *release) archive(_, out string) (string, error) {
	suffix, extension, write := "", ".tar.gz", r.writeTar
	if r.system == "windows" {
		suffix, extension, write = ".exe", ".zip", r.writeZip
	}
	all := slices.DeleteFunc(slices.Clone(r.files), func(f file) bool {
		return f.archive == "" || r.system != "linux" && strings.HasPrefix(f.archive, "systemd/")
	})
	for _, p := range r.programs {
		text, err := os.ReadFile(p.path)
		if err != nil {
			return "", err
		}
		all = append(all, file{text, paths{archive: p.name + suffix}})
	}
	slices.SortFunc(all, func(a, b file) int { return cmp.Compare(a.archive, b.archive) })
	folder := fmt.Sprintf("kvorum-%s-%s-%s", r.version, r.system, r.architecture)
	f, err := os.Create(filepath.Join(out, folder+extension))
	if err != nil {
		return "", err
	}
	return f.Name(), errors.Join(write(f, folder+"/", all), f.Close())
}

// mode returns the file's permissions in an archive.
func (f file) mode() os.FileMode {
	if slices.Contains(programNames, strings.TrimSuffix(f.archive, ".exe")) {
		return 0o755
	}
	return 0o644
}

func (r *release) writeTar(to io.Writer, folder string, all []file) error {
	packed := gzip.NewWriter(to)
	w := tar.NewWriter(packed)
	for _, f := range all {
		err := w.WriteHeader(&tar.Header{
			Typeflag: tar.TypeReg, Name: folder + f.archive, Size: int64(len(f.text)),
			Mode: int64(f.mode()), ModTime: r.time,
		})
		if err == nil {
			_, err = w.Write(f.text)
		}
		if err != nil {
			return err
		}
	}
	return errors.Join(w.Close(), packed.Close())
}

func (r *release) writeZip(to io.Writer, folder string, all []file) error {
	w := zip.NewWriter(to)
	for _, f := range all {
		head := &zip.FileHeader{
			Name: folder + f.archive, Method: zip.Deflate, Modified: r.time,
		}
		head.SetMode(f.mode())
		in, err := w.CreateHeader(head)
		if err == nil {
			_, err = in.Write(f.text)
		}
		if err != nil {
			return err
		}
	}
	return w.Close()
}

// writeSums writes checksums in the format of sha256sum.
func writeSums(to string, names []string) error {
	var b strings.Builder
	for _, name := range names {
		f, err := os.Open(name)
		if err != nil {
			return err
		}
		sum := sha256.New()
		_, err = io.Copy(sum, f)
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
		fmt.Fprintf(&b, "%x  %s\n", sum.Sum(nil), filepath.Base(name))
	}
	return os.WriteFile(to, []byte(b.String()), 0o644)
}
