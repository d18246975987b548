# Unpacks servers from the distribution's packages, without installing them; to be sourced after environment.sh.
# No root is needed and no maintainer script runs, so the machine gets no user and no service.
# shellcheck shell=bash

# The packages that hold the programs and data of the test servers. Some distributions package promtool separately.
SERVER_PACKAGES=(
    mosquitto mosquitto-clients postgresql pgbouncer mariadb-server-core redis-server redis-tools slapd influxdb
    clickhouse-server clickhouse-common prometheus promtool nats-server libcoap3-bin nginx libnginx-mod-stream
)

# The programs that get a wrapper, as patterns below the packages' usr/.
SERVER_PROGRAMS=(
    '*bin/mosquitto*' 'lib/postgresql/*/bin/*' sbin/pgbouncer sbin/mariadbd 'bin/redis-*' 'sbin/slap*' bin/influxd
    '*bin/clickhouse-server' bin/prometheus bin/promtool '*bin/nats-server' 'bin/coap-client*' sbin/nginx
)

# Fills $TOOLS/servers. Delete that folder to get newer versions.
ensure_debian_servers() {
    if has apt-get && has dpkg-deb; then
        unpack_packages "$TOOLS/servers" "${SERVER_PACKAGES[*]}" "${SERVER_PROGRAMS[@]}"
    else
        say "there is no apt-get to download servers with: tests that need a missing one will be skipped"
    fi
}

# Makes a relocatable folder with the packages' files in root/ and wrappers in bin/, unless it is up to date.
# $1 folder, $2 packages separated by spaces, others: patterns of programs below usr/
unpack_packages() (
    folder=$1 work=$1.partial
    read -ra packages <<<"$2"
    version=$(cat "${BASH_SOURCE[0]}" /etc/os-release - <<<"${*:2}" | sha256sum)
    mkdir -p "$(dirname "$folder")"
    exec 9>"$folder.lock"
    flock 9
    [ "$(cat "$folder/.version" 2>/dev/null)" != "$version" ] || return 0
    say "unpacking ${packages[*]} into $folder"
    # Under root, the tests run servers as another user.
    umask 022
    export LC_ALL=C
    # Under root, apt downloads as the user _apt, who may be unable to reach the folder.
    downloads=$(mktemp -d) || exit
    trap 'rm -rf "$work" "$downloads"' EXIT
    rm -rf "$work"
    mkdir -p "$downloads"/{lists/partial,cache/archives/partial,packages} "$work"/new/{root,bin}
    chmod 755 "$downloads"
    [ "$(id -u)" -ne 0 ] || chown _apt "$downloads/packages"
    cd "$downloads" || exit
    download_packages "${packages[@]}" || fail "could not download the packages, see above"
    cd "$work" || exit
    find "$downloads/packages" -name '*.deb' -print0 | xargs -0 -I '{}' dpkg-deb --extract '{}' new/root ||
        fail "could not unpack the packages, see above"
    rm -rf new/root/usr/share/{doc,locale,man}
    write_wrappers new "${@:3}" || fail "could not write to $work"
    printf '%s\n' "$version" >new/.version
    [ ! -e "$folder" ] || mv "$folder" old
    mv -T new "$folder"
)

# Downloads those of the packages that the distribution has, and the dependencies that this machine lacks, into
# ./packages. It fetches package lists of its own, because the machine's may be missing or outdated.
download_packages() {
    cat >apt.conf <<CONFIG
Dir::State::Lists "$PWD/lists";
Dir::Cache "$PWD/cache";
Dir::Cache::pkgcache "packages.bin";
Dir::Cache::srcpkgcache "sources.bin";
Dir::Log::Planner "$PWD/planner";
Acquire::Languages "none";
#clear APT::Update::Pre-Invoke;
#clear APT::Update::Post-Invoke;
#clear APT::Update::Post-Invoke-Success;
CONFIG
    local apt=(--config-file "$PWD/apt.conf") wanted needed plan
    # What is installed may be a version that no repository has.
    local available=("${apt[@]}" --option Dir::State::status=/dev/null)
    apt-get "${apt[@]}" update -qq --error-on=any || return
    if [[ " $* " == *" postgresql "* ]]; then
        # A metapackage. The programs are needed even if the machine has them.
        mapfile -t wanted < <(apt-cache "${available[@]}" depends postgresql |
            sed -n 's/.*Depends: postgresql-\([0-9]*\)$/postgresql-\1\npostgresql-client-\1/p')
        set -- "$@" "${wanted[@]}"
    fi
    plan=$(apt-cache "${available[@]}" policy "$@") || return
    mapfile -t wanted < <(awk '/^[^ ]*:$/ { sub(/:$/, ""); name = $0 }
        $1 == "Candidate:" && $2 != "(none)" { print name "=" $2 }' <<<"$plan")
    [ ${#wanted[@]} -gt 0 ] || return 0
    plan=$(apt-get "${apt[@]}" install --simulate --no-install-recommends "${wanted[@]}") || return
    # The C library must match the machine's dynamic loader.
    mapfile -t needed < <(awk '$1 == "Inst" && $2 != "libc6" { print $2 }' <<<"$plan")
    cd packages && apt-get "${available[@]}" download -qq "${wanted[@]}" "${needed[@]}"
}

# $1 folder, others: patterns of programs below its root/usr/
write_wrappers() {
    local folder=$1 pattern program libraries
    libraries=lib/$(uname -m)-linux-gnu
    for pattern in "${@:2}"; do
        while read -r program; do
            cat >"$folder/bin/${program##*/}" <<WRAPPER || return
#!/bin/sh
root=\${0%/*}/../root
export LD_LIBRARY_PATH="\$root/usr/$libraries:\$root/$libraries:\$root/usr/lib"
exec "\$root/${program#"$folder/root/"}" "\$@"
WRAPPER
            chmod +x "$folder/bin/${program##*/}"
        done < <(compgen -G "$folder/root/usr/$pattern")
    done
}
