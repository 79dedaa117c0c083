//! Reads the vDSO, which is a whole ELF file followed by zeros up to the end of a page.
//!
//! It is linked for the address 0, so the value of a symbol is its position in the file.

use std::ffi::CStr;
use std::mem::offset_of;

use nix::libc::{Elf64_Ehdr, Elf64_Shdr, Elf64_Sym};

/// The beginning of a 64-bit ELF file.
const MAGIC: &[u8] = b"\x7fELF\x02";
/// The type of the section with the exported symbols.
const SHT_DYNSYM: usize = 11;

pub(super) struct Vdso {
    symbols: Vec<Symbol>,
    /// The length of the ELF file. `size` also includes the padding.
    used: usize,
    size: usize,
}

pub(super) struct Symbol {
    name: String,
    /// The function's offset in the vDSO.
    pub(super) value: u64,
    /// The file offset of `value` itself, within the symbol table.
    pub(super) value_position: u64,
}

struct Section {
    kind: usize,
    start: usize,
    end: usize,
    /// For a symbol table, the index of the section with its names.
    link: usize,
}

impl Vdso {
    /// Parses a vDSO image. Returns `None` unless it is a 64-bit ELF file with dynamic symbols.
    pub(super) fn parse(image: &[u8]) -> Option<Vdso> {
        if !image.starts_with(MAGIC) {
            return None;
        }
        let headers_start = number::<8>(image, offset_of!(Elf64_Ehdr, e_shoff))?;
        let count = number::<2>(image, offset_of!(Elf64_Ehdr, e_shnum))?;
        let headers_end = headers_start + count * size_of::<Elf64_Shdr>();
        let headers = image.get(headers_start..headers_end)?.chunks(size_of::<Elf64_Shdr>());
        let sections: Vec<Section> = headers.map(Section::parse).collect::<Option<_>>()?;

        let table = sections.iter().find(|section| section.kind == SHT_DYNSYM)?;
        let names = sections.get(table.link)?;
        let symbol = |position: usize| {
            let name = names.start + number::<4>(image, position + offset_of!(Elf64_Sym, st_name))?;
            let name = CStr::from_bytes_until_nul(image.get(name..)?).ok()?.to_string_lossy().into_owned();
            let value_position = position + offset_of!(Elf64_Sym, st_value);
            let value = number::<8>(image, value_position)?;
            Some(Symbol { name, value: value as u64, value_position: value_position as u64 })
        };
        let positions = (table.start..table.end).step_by(size_of::<Elf64_Sym>());
        let symbols = positions.map(symbol).collect::<Option<_>>()?;

        let used = sections.iter().map(|section| section.end).fold(headers_end, usize::max);
        Some(Vdso { symbols, used, size: image.len() })
    }

    /// Returns the offset of `size` unused bytes at the end of the vDSO, if they fit.
    pub(super) fn free_offset(&self, size: usize) -> Option<u64> {
        let position = self.size.checked_sub(size)?;
        (position >= self.used).then_some(position as u64)
    }

    /// Returns the symbols for a function, which is exported both as `name` and as `__vdso_name`.
    pub(super) fn symbols(&self, name: &str) -> impl Iterator<Item = &Symbol> {
        self.symbols.iter().filter(move |symbol| symbol.name.trim_start_matches("__vdso_") == name)
    }
}

impl Section {
    fn parse(header: &[u8]) -> Option<Section> {
        let start = number::<8>(header, offset_of!(Elf64_Shdr, sh_offset))?;
        Some(Section {
            kind: number::<4>(header, offset_of!(Elf64_Shdr, sh_type))?,
            start,
            end: start + number::<8>(header, offset_of!(Elf64_Shdr, sh_size))?,
            link: number::<4>(header, offset_of!(Elf64_Shdr, sh_link))?,
        })
    }
}

/// Reads a little-endian integer of `BYTES` bytes at `position`.
fn number<const BYTES: usize>(bytes: &[u8], position: usize) -> Option<usize> {
    let mut number = [0; size_of::<usize>()];
    number[..BYTES].copy_from_slice(bytes.get(position..position + BYTES)?);
    Some(usize::from_le_bytes(number))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn free_space_starts_after_the_elf_file() {
        let vdso = Vdso { symbols: Vec::new(), used: 4000, size: 4096 };
        assert_eq!([96, 97, 5000].map(|size| vdso.free_offset(size)), [Some(4000), None, None]);
    }
}
