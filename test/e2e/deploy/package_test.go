//go:build e2e

// Package deploy runs the commands that docs/ gives to administrators: it creates the packages, unpacks them,
// and runs the pages' commands as written. On loopback it runs a part of them. At full size it runs all of
// them on machines that are network namespaces.
package deploy

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"debug/buildinfo"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/cli/version"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// pack creates both packages of the binary in a directory, with the given version.
func pack(t *testing.T, bin, release, dir string) {
	out, err := packCommand(bin, release, dir, stubLicenses(t, bin)).CombinedOutput()
	require.NoError(t, err, string(out))
}

func packCommand(bin, release, dir, licenses string) *exec.Cmd {
	cmd := exec.Command("../../../tools/package/pack.sh", runtime.GOARCH, bin, dir)
	cmd.Env = append(os.Environ(), "SHOAL="+bin, "VERSION="+release, "LICENSES="+licenses)
	return cmd
}

// stubLicenses returns a directory with a file for each module of the binary. It replaces `make licenses`,
// whose tool takes too long to build for the gate.
func stubLicenses(t *testing.T, bin string) string {
	info, err := buildinfo.ReadFile(bin)
	require.NoError(t, err)
	dir := t.TempDir()
	for _, module := range info.Deps {
		require.NoError(t, os.MkdirAll(filepath.Join(dir, module.Path), 0o755))
		require.NoError(t, os.WriteFile(filepath.Join(dir, module.Path, "LICENSE"), []byte("of a module"), 0o400))
	}
	return dir
}

// The licences of the modules below this module's path must not hide that its own licence is missing.
func TestNoPackageWithoutEachLicence(t *testing.T) {
	const module = "go.opentelemetry.io/otel"
	bin, packages := process.Binary(t), t.TempDir()
	licenses := stubLicenses(t, bin)
	require.FileExists(t, filepath.Join(licenses, module, "trace/LICENSE"))
	require.NoError(t, os.Remove(filepath.Join(licenses, module, "LICENSE")))
	out, err := packCommand(bin, "", packages, licenses).CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), "has no licence for "+module+",")
	require.NoFileExists(t, filepath.Join(packages, debian(version.Release)))
}

// The gate has no container engine, so this test reads the Containerfile. TestContainers builds the image.
func TestTheImageHasLicencesAndMonitoringFiles(t *testing.T) {
	text, err := os.ReadFile("../../../Containerfile")
	require.NoError(t, err)
	require.Contains(t, string(text), "\nCOPY bin/licenses /licenses\n")
	for _, folder := range []string{"prometheus", "grafana"} {
		require.Contains(t, string(text), "\nCOPY etc/"+folder+" /usr/share/shoal/"+folder+"\n")
		require.DirExists(t, "../../../etc/"+folder)
	}
}

func archive(release string) string { return "shoal-" + release + "-linux-" + runtime.GOARCH }

func debian(release string) string { return "shoal_" + release + "_" + runtime.GOARCH + ".deb" }

// localPage matches the path of a page in the source tree. The packages do not contain the manual.
var localPage = regexp.MustCompile(`(^|[^/])docs/\S+\.md`)

// unpack unpacks both packages below dir, compares them, and returns the directory with usr and etc.
func unpack(t *testing.T, packages, dir string) string {
	release := version.Release
	text, err := os.ReadFile(filepath.Join(packages, archive(release)+".tar.gz"))
	require.NoError(t, err)
	files := untar(t, text, archive(release)+"/")
	require.Contains(t, files, "install.sh")
	for _, name := range []string{
		"doc/shoal/licenses/go.uber.org/zap/LICENSE", "shoal/prometheus/alerts.yml", "shoal/grafana/shoal.json",
	} {
		require.NotEmpty(t, files["usr/share/"+name], name)
	}
	delete(files, "install.sh")
	delete(files, "postinstall.sh")

	text, err = os.ReadFile(filepath.Join(packages, debian(release)))
	require.NoError(t, err)
	members := unar(t, text)
	require.Equal(t, "2.0\n", string(members["debian-binary"]))
	control := untar(t, members["control.tar.gz"], "./")
	require.Equal(t, "/etc/shoal/http.toml\n/etc/shoal/scheduler.toml\n/etc/shoal/store.toml\n", string(control["conffiles"]))
	require.Contains(t, string(control["control"]), "\nVersion: "+release+"\n")
	installed := untar(t, members["data.tar.gz"], "./")
	require.Len(t, installed, len(files))
	for name, text := range installed {
		require.True(t, bytes.Equal(files[name], text), "%s is the same in both packages", name)
		if name != "usr/bin/shoal" && !strings.HasPrefix(name, "usr/share/doc/shoal/licenses/") {
			require.Empty(t, localPage.FindString(string(text)), "%s must cite the manual by its URL", name)
		}
		file := filepath.Join(dir, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(file), 0o755))
		require.NoError(t, os.WriteFile(file, text, 0o755))
	}
	return dir
}

// untar returns the files of an archive, named without prefix.
func untar(t *testing.T, text []byte, prefix string) map[string][]byte {
	unzipped, err := gzip.NewReader(bytes.NewReader(text))
	require.NoError(t, err)
	files := map[string][]byte{}
	for r := tar.NewReader(unzipped); ; {
		h, err := r.Next()
		if err == io.EOF {
			return files
		}
		require.NoError(t, err)
		require.Zero(t, h.Uid+h.Gid, "%s belongs to root", h.Name)
		if h.Typeflag == tar.TypeReg {
			files[strings.TrimPrefix(h.Name, prefix)], err = io.ReadAll(r)
			require.NoError(t, err)
		}
	}
}

// unar returns the members of an ar archive, which a Debian package is: each has a header of 60 bytes with
// its name at 0 and its size at 48, and begins at an even offset.
func unar(t *testing.T, text []byte) map[string][]byte {
	rest, ok := bytes.CutPrefix(text, []byte("!<arch>\n"))
	require.True(t, ok)
	members := map[string][]byte{}
	for len(rest) > 60 {
		name := strings.TrimRight(string(rest[:16]), " /")
		size, err := strconv.Atoi(strings.TrimSpace(string(rest[48:58])))
		require.NoError(t, err)
		members[name] = rest[60 : 60+size]
		rest = rest[min(60+size+size%2, len(rest)):]
	}
	return members
}
