#!/usr/bin/env bash
# Installs the clients of the given languages, lints their examples and drivers, and leaves the programs example and
# driver in bin/clients/LANGUAGE. `make test-clients` calls it.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
drivers=$PWD/test/clients/drivers

# need TOOLCHAIN COMMAND... ends the script unless the command succeeds.
need() {
	"${@:2}" >/dev/null 2>&1 && return
	echo "The client for $language needs $1. Install that, or select others: make test-clients CLIENTS='python rust'" >&2
	exit 1
}

# program NAME COMMAND... writes a program that runs the command.
program() {
	printf '#!/usr/bin/env bash\nexec %s"$@"\n' "$(printf '%q ' "${@:2}")" >"$out/$1"
	chmod +x "$out/$1"
}

install_python() {
	local python=${PYTHON:-python3.11} bin=$out/venv/bin sources=("$example" "$drivers/driver.py")
	need "Python 3.11 with venv (PYTHON names its program)" \
		"$python" -c 'import ensurepip, sys; assert sys.version_info[:2] == (3, 11)'
	[ -x "$bin/pip" ] || "$python" -m venv "$out/venv"
	"$bin/pip" install -q --disable-pip-version-check --no-compile --only-binary :all: \
		-r "$example/requirements.txt" ruff==0.12.0 mypy==1.16.1
	"$bin/ruff" check -q --no-cache --target-version py311 --line-length 120 --select E,F,B,I,UP "${sources[@]}"
	"$bin/ruff" format -q --no-cache --target-version py311 --line-length 120 --diff "${sources[@]}"
	"$bin/mypy" --strict --no-error-summary --cache-dir "$out/mypy" "${sources[@]}"
	program example "$bin/python" "$example/main.py"
	program driver "$bin/python" "$drivers/driver.py"
}

install_rust() {
	need "cargo with clippy" cargo clippy --version
	need "rustfmt" cargo fmt --version
	need "a C compiler" cc --version
	# The build takes minutes, so all checkouts share it. `cargo clippy` would compile the dependencies again.
	local -x CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-${XDG_CACHE_HOME:-$HOME/.cache}/shoal-clients}
	cargo fmt --manifest-path "$example/Cargo.toml" --check
	RUSTC_WORKSPACE_WRAPPER=clippy-driver cargo build --manifest-path "$example/Cargo.toml" --locked --bins --examples
	cp "$CARGO_TARGET_DIR/debug/shoal-example" "$out/example"
	cp "$CARGO_TARGET_DIR/debug/examples/driver" "$out/driver"
}

install_java() {
	need "a JDK of version 25 or later" javac --release 25 --version
	need "Maven" command -v mvn
	local quick=(-XX:TieredStopAtLevel=1 -XX:+UseSerialGC) classes # these programs end before optimization pays
	MAVEN_OPTS="${MAVEN_OPTS:-} ${quick[*]}" mvn -B -q -f "$example" \
		compile checkstyle:check dependency:build-classpath -Dmdep.outputFile="$out/classpath"
	classes=$out:$example/target/classes:$(<"$out/classpath")
	javac "${quick[@]/#/-J}" -Xlint:all,-try -Werror -proc:none -cp "$classes" -d "$out" "$drivers/Driver.java"
	program example java "${quick[@]}" -cp "$classes" Main
	program driver java "${quick[@]}" -cp "$classes" Driver
}

for language; do
	declare -F "install_$language" >/dev/null || { echo "The clients are python, rust and java, not $language." >&2; exit 2; }
	example=$PWD/examples/$language out=$PWD/bin/clients/$language
	mkdir -p "$out"
	"install_$language"
done
