"""Executes the file operations of ext4.rs: one command per input line, one reply per output line.

A command is the name of a method of Driver followed by its arguments. The reply is "ok" with the
result, or the name of the error. The driver works in the current directory, or after `prepare` on
an ext4 image, which requires a private mount namespace.

Recent kernels cache several pages in one large folio if memory allows, and write them back
together. The emulation works with single pages, so on ext4 the driver avoids large folios: it writes
page by page and disables readahead.
"""

import ctypes
import errno
import fcntl
import mmap
import os
import re
import shutil
import stat
import subprocess
import sys
from collections.abc import Iterator

PAGE = 4096
AT_FDCWD, AT_SYMLINK_FOLLOW, MS_SYNC = -100, 0x400, 4
SYNC_FILE_RANGE_WAIT_BEFORE, SYNC_FILE_RANGE_WRITE_AND_WAIT = 1, 7
FALLOCATE_MODES = {"extend": 0, "keep": 1, "punch": 3, "zero": 16}
RENAME_FLAGS = {"plain": 0, "noreplace": 1, "exchange": 2}

libc = ctypes.CDLL(None, use_errno=True)
libc.mmap.restype = ctypes.c_long


def call(function: str, *arguments: int | str) -> int:
    converted = [it.encode() if isinstance(it, str) else ctypes.c_long(it) for it in arguments]
    result: int = getattr(libc, function)(*converted)
    if result == -1:
        raise OSError(ctypes.get_errno(), function)
    return result


def run(*words: str) -> None:
    subprocess.run(words, check=True, stdout=subprocess.DEVNULL)


def next_data(fd: int, offset: int) -> int:
    """The next offset that is not in a hole, or -1."""
    try:
        return os.lseek(fd, offset, os.SEEK_DATA)
    except OSError as error:
        if error.errno != errno.ENXIO:
            raise
        return -1


def encode(data: bytes) -> str:
    """Run-length encoding, as in "7*100 0*3996"."""
    runs = re.finditer(rb"(.)\1*", data, re.DOTALL)
    return " ".join(f"{it[0][0]}*{len(it[0])}" for it in runs)


def facts(directory: str, inodes: dict[int, str]) -> Iterator[str]:
    """Describes everything below a directory. Pages of zeros are left out."""
    for name in sorted(os.listdir(directory)):
        path = os.path.normpath(f"{directory}/{name}")
        status = os.lstat(path)
        yield f"{path} mode={status.st_mode:o}"
        yield f"{path} is={inodes.setdefault(status.st_ino, path)}"
        if stat.S_ISLNK(status.st_mode):
            yield f"{path} target={os.readlink(path)}"
            continue
        for key in os.listxattr(path):
            if key.startswith("user."):
                yield f"{path} {key}={os.getxattr(path, key).hex()}"
        if stat.S_ISDIR(status.st_mode):
            yield from facts(path, inodes)
            continue
        yield f"{path} links={status.st_nlink}"
        yield f"{path} size={status.st_size}"
        with open(path, "rb") as file:
            for number, page in enumerate(iter(lambda: file.read(PAGE), b"")):
                if any(page):
                    yield f"{path} page {number}={encode(page.ljust(PAGE, bytes(1)))}"


class Driver:
    def __init__(self) -> None:
        self.top = os.getcwd()
        self.files: dict[str, int] = {}
        self.count = 0
        self.is_ext4 = False
        self.commits = 0
        self.eager_commits = 0

    def execute(self, line: str) -> str:
        name, *arguments = line.split()
        self.count += 1
        try:
            result = getattr(self, name)(*arguments)
        except OSError as error:
            return errno.errorcode[error.errno or 0]
        except subprocess.CalledProcessError as error:
            return str(error)
        return "ok" if result is None else f"ok {result}"

    def fd(self, slot: str) -> int:
        if slot not in self.files:
            raise OSError(errno.EBADF, slot)
        return self.files[slot]

    def data(self, length: int) -> bytes:
        """Bytes that are not zero and that show which command wrote them."""
        return bytes([self.count % 255 + 1]) * length

    # Setting up and examining a run.

    def clear(self) -> None:
        for name in os.listdir():
            if stat.S_ISDIR(os.lstat(name).st_mode):
                shutil.rmtree(name)
            else:
                os.unlink(name)
        self.commit()
        self.count = self.commits = 0

    def close_all(self) -> None:
        while self.files:
            os.close(self.files.popitem()[1])

    def dump(self) -> str:
        return "|".join(facts(".", {}))

    def prepare(self) -> None:
        os.environ["PATH"] += ":/usr/sbin:/sbin"
        run("mount", "-t", "tmpfs", "images", self.top)
        os.chdir(self.top)
        os.mkdir("live")
        os.mkdir("recovered")
        # The image is large because ext4 stops delaying allocation when space is short.
        run("mkfs.ext4", "-q", "-b4096", "-N512", "-Jsize=4", "-O^resize_inode", "empty", "2G")
        self.format("0")

    def copy(self, source: str, target: str) -> None:
        """Copies an image and keeps its holes."""
        with open(f"{self.top}/{source}", "rb") as old, open(f"{self.top}/{target}", "wb") as new:
            new.truncate(os.fstat(old.fileno()).st_size)
            end = 0
            while (start := next_data(old.fileno(), end)) >= 0:
                end = os.lseek(old.fileno(), start, os.SEEK_HOLE)
                os.pwrite(new.fileno(), os.pread(old.fileno(), end - start, start), start)

    def format(self, eager_commits: str) -> None:
        """Mounts an empty image. All pages are written back before this many first commits."""
        self.close_all()
        os.chdir(self.top)
        if self.is_ext4:
            call("umount", "live")
            os.unlink("image")
        self.copy("empty", "image")
        # The commit timer is the only change from the defaults: the test decides when to commit.
        run("mount", "-o", "loop,commit=600", "image", "live")
        os.chdir("live")
        self.is_ext4, self.eager_commits = True, int(eager_commits)
        self.clear()

    def recover(self, moment: str) -> str:
        """Describes the files after a crash "now", or after a crash at the last "commit"."""
        self.copy("image" if moment == "now" else "committed", "crashed")
        run("mount", "-o", "loop", f"{self.top}/crashed", f"{self.top}/recovered")
        os.chdir(f"{self.top}/recovered")
        try:
            return self.dump()
        finally:
            os.chdir(f"{self.top}/live")
            call("umount", f"{self.top}/recovered")
            os.unlink(f"{self.top}/crashed")

    # Syncs.

    def commit(self) -> None:
        """Syncs the top directory, which always commits ext4's journal."""
        directory = os.open(".", os.O_RDONLY)
        self.commits += 1
        if self.commits <= self.eager_commits:
            call("syncfs", directory)
        os.fsync(directory)
        os.close(directory)
        if self.is_ext4:
            self.copy("image", "committed")

    def count_commits(self) -> int:
        return self.commits

    def synced(self, slot: str) -> None:
        """On ext4, widens a sync to the whole file and the journal, as the emulation does."""
        if self.is_ext4:
            os.fsync(self.fd(slot))
            self.commit()

    def fsync(self, slot: str) -> None:
        os.fsync(self.fd(slot))
        self.synced(slot)

    def fdatasync(self, slot: str) -> None:
        os.fdatasync(self.fd(slot))
        self.synced(slot)

    def wait_for_writeback(self, fd: int) -> None:
        """Waits for the writeback that ext4 has started, without starting any. Closes `fd`."""
        call("sync_file_range", fd, 0, 0, SYNC_FILE_RANGE_WAIT_BEFORE)
        os.close(fd)

    # Operations on open files.

    def open(self, slot: str, path: str, *names: str) -> None:
        flags = os.O_RDWR + sum(getattr(os, f"O_{name}") for name in names)
        self.close(slot)
        self.files[slot] = os.open(path, flags, 0o644)
        os.posix_fadvise(self.files[slot], 0, 0, os.POSIX_FADV_RANDOM)

    def tmpfile(self, slot: str) -> None:
        self.open(slot, ".", "TMPFILE")

    def close(self, slot: str) -> None:
        if slot in self.files:
            again = os.open(f"/proc/self/fd/{self.files[slot]}", os.O_RDONLY)
            os.close(self.files.pop(slot))
            self.wait_for_writeback(again)

    def write(self, slot: str, offset: str, length: str) -> int:
        fd = self.fd(slot)
        flags, data = fcntl.fcntl(fd, fcntl.F_GETFL), self.data(int(length))
        start = os.fstat(fd).st_size if offset == "end" or flags & os.O_APPEND else int(offset)
        written = 0
        while written < len(data):
            size = PAGE - (start + written) % PAGE if self.is_ext4 else len(data)
            written += os.pwrite(fd, data[written : written + size], start + written)
        if flags & os.O_DSYNC:
            self.synced(slot)
        return written

    def direct(self, slot: str, offset: str, length: str) -> int:
        fd = self.fd(slot)
        flags = fcntl.fcntl(fd, fcntl.F_GETFL)
        # An append would not be aligned, which only ext4 refuses.
        fcntl.fcntl(fd, fcntl.F_SETFL, flags & ~os.O_APPEND | os.O_DIRECT)
        with mmap.mmap(-1, int(length)) as aligned:
            aligned.write(self.data(int(length)))
            written = os.pwrite(fd, aligned, int(offset))
        fcntl.fcntl(fd, fcntl.F_SETFL, flags)
        if flags & os.O_DSYNC:
            self.synced(slot)
        return written

    def mmap(self, slot: str, offset: str, length: str, msync: str = "") -> None:
        size, start = os.fstat(self.fd(slot)).st_size, int(offset)
        data = self.data(max(0, min(int(length), size - start)))
        # Python's mmap would duplicate the descriptor and close the duplicate.
        address = call("mmap", 0, size, mmap.PROT_WRITE, mmap.MAP_SHARED, self.fd(slot), 0)
        call("madvise", address, size, mmap.MADV_RANDOM)
        ctypes.memmove(address + start, data, len(data))
        if msync:
            call("msync", address, size, MS_SYNC)
            self.synced(slot)
        call("munmap", address, size)

    def truncate(self, slot: str, length: str) -> None:
        os.ftruncate(self.fd(slot), int(length))

    def fallocate(self, slot: str, offset: str, length: str, mode: str) -> None:
        fd = self.fd(slot)
        if self.is_ext4 and mode in ("punch", "zero"):
            # Only some kernel versions do this by themselves. The emulation always does.
            call("sync_file_range", fd, int(offset), int(length), SYNC_FILE_RANGE_WRITE_AND_WAIT)
        call("fallocate", fd, FALLOCATE_MODES[mode], int(offset), int(length))

    def lock(self, slot: str) -> None:
        fcntl.flock(self.fd(slot), fcntl.LOCK_EX | fcntl.LOCK_NB)

    def inspect(self, slot: str) -> str:
        status = os.fstat(self.fd(slot))
        contents = encode(os.pread(self.fd(slot), status.st_size + 1, 0))
        names = sorted(it for it in os.listxattr(self.fd(slot)) if it.startswith("user."))
        return f"{status.st_mode:o} {status.st_nlink} {contents} {names} {sorted(os.listdir())}"

    def link(self, slot: str, path: str) -> None:
        source = f"/proc/self/fd/{self.fd(slot)}"
        call("linkat", AT_FDCWD, source, AT_FDCWD, path, AT_SYMLINK_FOLLOW)

    # Operations on names.

    def rename(self, old: str, new: str, flag: str) -> None:
        call("renameat2", AT_FDCWD, old, AT_FDCWD, new, RENAME_FLAGS[flag])
        if stat.S_ISREG(os.lstat(new).st_mode):
            self.wait_for_writeback(os.open(new, os.O_RDONLY))

    def unlink(self, path: str) -> None:
        os.unlink(path)

    def mkdir(self, path: str) -> None:
        os.mkdir(path, 0o750)

    def rmdir(self, path: str) -> None:
        os.rmdir(path)

    def symlink(self, path: str) -> None:
        os.symlink("b", path)

    def chmod(self, path: str, mode: str) -> None:
        os.chmod(path, int(mode))

    def setxattr(self, path: str, name: str) -> None:
        os.setxattr(path, name, self.data(3))

    def removexattr(self, path: str, name: str) -> None:
        os.removexattr(path, name)


if __name__ == "__main__":
    driver = Driver()
    for command in sys.stdin:
        print(driver.execute(command), flush=True)
