//! Suggests encodings for a text that is not UTF-8.
//!
//! A wrong encoding decodes without error: `Łódź` in Windows-1250 is `£ódŸ` in Windows-1252. So the import never
//! guesses. The hint lists each encoding under which all sampled words are plausible, with an example, and the user
//! chooses.
//!
//! Multi-byte encodings are suggested by their typical byte pairs.
//!
//! Left out: examples for multi-byte encodings, and telling Chinese from Korean.

use std::collections::BTreeSet;

/// A name as `iconv` takes it, and the characters of the bytes from 0x80 on; NUL where there is none.
type CodePage = (&'static str, &'static str);

const PAGES: [CodePage; 7] = [
    (
        "WINDOWS-1252",
        "€\0‚ƒ„…†‡ˆ‰Š‹Œ\0Ž\0\0‘’“”•–—˜™š›œ\0žŸ\u{a0}¡¢£¤¥¦§¨©ª«¬\u{ad}®¯°±²³´µ¶·¸¹º»¼½¾¿\
         ÀÁÂÃÄÅÆÇÈÉÊËÌÍÎÏÐÑÒÓÔÕÖ×ØÙÚÛÜÝÞßàáâãäåæçèéêëìíîïðñòóôõö÷øùúûüýþÿ",
    ),
    (
        "WINDOWS-1250",
        "€\0‚\0„…†‡\0‰Š‹ŚŤŽŹ\0‘’“”•–—\0™š›śťžź\u{a0}ˇ˘Ł¤Ą¦§¨©Ş«¬\u{ad}®Ż°±˛ł´µ¶·¸ąş»Ľ˝ľż\
         ŔÁÂĂÄĹĆÇČÉĘËĚÍÎĎĐŃŇÓÔŐÖ×ŘŮÚŰÜÝŢßŕáâăäĺćçčéęëěíîďđńňóôőö÷řůúűüýţ˙",
    ),
    (
        "WINDOWS-1251",
        "ЂЃ‚ѓ„…†‡€‰Љ‹ЊЌЋЏђ‘’“”•–—\0™љ›њќћџ\u{a0}ЎўЈ¤Ґ¦§Ё©Є«¬\u{ad}®Ї°±Ііґµ¶·ё№є»јЅѕї\
         АБВГДЕЖЗИЙКЛМНОПРСТУФХЦЧШЩЪЫЬЭЮЯабвгдежзийклмнопрстуфхцчшщъыьэюя",
    ),
    (
        "WINDOWS-1253",
        "€\0‚ƒ„…†‡\0‰\0‹\0\0\0\0\0‘’“”•–—\0™\0›\0\0\0\0\u{a0}΅Ά£¤¥¦§¨©\0«¬\u{ad}®―°±²³΄µ¶·ΈΉΊ»Ό½ΎΏ\
         ΐΑΒΓΔΕΖΗΘΙΚΛΜΝΞΟΠΡ\0ΣΤΥΦΧΨΩΪΫάέήίΰαβγδεζηθικλμνξοπρςστυφχψωϊϋόύώ\0",
    ),
    (
        "WINDOWS-1254",
        "€\0‚ƒ„…†‡ˆ‰Š‹Œ\0\0\0\0‘’“”•–—˜™š›œ\0\0Ÿ\u{a0}¡¢£¤¥¦§¨©ª«¬\u{ad}®¯°±²³´µ¶·¸¹º»¼½¾¿\
         ÀÁÂÃÄÅÆÇÈÉÊËÌÍÎÏĞÑÒÓÔÕÖ×ØÙÚÛÜİŞßàáâãäåæçèéêëìíîïğñòóôõö÷øùúûüışÿ",
    ),
    (
        "WINDOWS-1257",
        "€\0‚\0„…†‡\0‰\0‹\0¨ˇ¸\0‘’“”•–—\0™\0›\0¯˛\0\u{a0}\0¢£¤\0¦§Ø©Ŗ«¬\u{ad}®Æ°±²³´µ¶·ø¹ŗ»¼½¾æ\
         ĄĮĀĆÄÅĘĒČÉŹĖĢĶĪĻŠŃŅÓŌÕÖ×ŲŁŚŪÜŻŽßąįāćäåęēčéźėģķīļšńņóōõö÷ųłśūüżž˙",
    ),
    (
        "CP850",
        "ÇüéâäàåçêëèïîìÄÅÉæÆôöòûùÿÖÜø£Ø×ƒáíóúñÑªº¿®¬½¼¡«»░▒▓│┤ÁÂÀ©╣║╗╝¢¥┐\
         └┴┬├─┼ãÃ╚╔╩╦╠═╬¤ðÐÊËÈıÍÎÏ┘┌█▄¦Ì▀ÓßÔÒõÕµþÞÚÛÙýÝ¯´\u{ad}±‗¾¶§÷¸°¨·¹³²■\u{a0}",
    ),
];

/// The sample size.
const WORDS: usize = 2000;

pub(crate) fn hint(text: &[u8]) -> String {
    if is_mostly_utf8(text) {
        return "the rest of it is UTF-8: correct that line, or drop such bytes with iconv -c -f UTF-8 -t UTF-8".into();
    }
    let words: BTreeSet<&[u8]> = text
        .split(|byte| !byte.is_ascii_alphabetic() && byte.is_ascii())
        .filter(|word| !word.is_ascii())
        .take(WORDS)
        .collect();
    let all =
        |page: &CodePage| words.iter().map(|word| read(page, word)).collect::<Option<Vec<_>>>();
    let mut fitting: Vec<(&str, Vec<String>)> =
        PAGES.iter().filter_map(|page| Some((page.0, all(page)?))).collect();
    // Of languages with another alphabet, most letters are beyond ASCII.
    let high = |word: &&[u8]| {
        word.len() > 1 && 2 * word.iter().filter(|byte| !byte.is_ascii()).count() > word.len()
    };
    if 2 * words.iter().filter(|word| high(word)).count() > words.len() {
        fitting.sort_by_key(|(_, words)| words.iter().any(|word| word.chars().any(is_latin)));
    }
    let asian = east_asian(text);
    if matches!(asian[..], [("CP932", _)]) {
        // Its kana are quotes and letters elsewhere.
        fitting.clear();
    }
    let Some(first) =
        fitting.first().map(|(name, _)| *name).or(asian.first().map(|(name, _)| *name))
    else {
        return "convert it to UTF-8 first: iconv -f ENCODING -t UTF-8; the program that wrote it knows \
            which one it is"
            .into();
    };
    let differing = |at: &usize| fitting.iter().any(|(_, words)| words[*at] != fitting[0].1[*at]);
    let at = (0..words.len()).find(differing).unwrap_or(0);
    let named = |(name, words): &(&str, Vec<String>)| format!("{name} reads \"{}\"", words[at]);
    let of_language = |(name, language): &(&str, &str)| format!("{name} is for {language}");
    let named: Vec<String> =
        fitting.iter().map(named).chain(asian.iter().map(of_language)).collect();
    format!(
        "convert it to UTF-8 first, such as with iconv -f {first} -t UTF-8; of the encodings that fit, {}",
        named.join(", ")
    )
}

/// Whether more characters beyond ASCII are UTF-8 than bytes are not.
fn is_mostly_utf8(text: &[u8]) -> bool {
    let (mut good, mut bad) = (0, 0);
    for chunk in text.utf8_chunks() {
        good += chunk.valid().chars().filter(|c| !c.is_ascii()).count();
        bad += chunk.invalid().len();
    }
    good > bad
}

/// The encodings of East Asia whose pairs of bytes the text has, each with its language.
fn east_asian(text: &[u8]) -> Vec<(&'static str, &'static str)> {
    // Hiragana, and two katakana: elsewhere these bytes begin no pairs, or few.
    let kana = text.windows(4).filter(|part| {
        matches!(part, [0x82, 0x9f..=0xf1, ..] | [.., 0x82, 0x9f..=0xf1])
            || matches!(part, [0x83, 0x40..=0x96, 0x83, 0x40..=0x96])
    });
    let kana = kana.count();
    let high = text.iter().filter(|byte| !byte.is_ascii()).count();
    let mut runs = text.split(u8::is_ascii).filter(|run| !run.is_empty());
    let is_paired = runs.all(|run| run.len() % 2 == 0 && run.iter().all(|byte| *byte > 0xa0));
    match () {
        () if high > 0 && is_paired => vec![("GB18030", "Chinese"), ("EUC-KR", "Korean")],
        () if 6 * kana > high => vec![("CP932", "Japanese")],
        () => Vec::new(),
    }
}

/// Decodes a word, or returns `None` if the result is implausible.
fn read((_, page): &CodePage, word: &[u8]) -> Option<String> {
    let character = |byte: &u8| match byte.checked_sub(0x80) {
        None => Some(char::from(*byte)),
        Some(place) => page.chars().nth(place.into()).filter(|c| *c != '\0'),
    };
    let text: String = word.iter().map(character).collect::<Option<_>>()?;
    let letters = text.trim_matches(|c: char| is_sign(c)).replace('’', "");
    let of = |is: fn(char) -> bool| letters.chars().all(is);
    let one_alphabet = of(is_latin) || of(is_greek) || of(is_cyrillic);
    let rises = letters.chars().zip(letters.chars().skip(1));
    let is_word =
        one_alphabet && !rises.into_iter().any(|(a, b)| a.is_lowercase() && b.is_uppercase());
    is_word.then_some(text)
}

/// Whether `c` is common punctuation or a common symbol.
fn is_sign(c: char) -> bool {
    "\u{a0}€‚„…‘’“”•–—«»§°©®™£µ±²³½¼·×".contains(c)
}

fn is_latin(c: char) -> bool {
    c.is_ascii_alphabetic() || matches!(c, 'À'..='ɏ') && c.is_alphabetic()
}

fn is_greek(c: char) -> bool {
    matches!(c, 'Ͱ'..='Ͽ') && c.is_alphabetic()
}

fn is_cyrillic(c: char) -> bool {
    matches!(c, 'Ѐ'..='ӿ') && c.is_alphabetic()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The hint was one for all: files from Warsaw and Moscow were to be read as Western European ones, and iconv did
    /// so without a word.
    #[test]
    fn encodings_are_named_that_fit_the_bytes() {
        for (text, first, others) in [
            // "Zürich;São", "Łódź;Kraków", "Москва", "Zürich" of DOS, "Αθήνα".
            (&b"Z\xfcrich;S\xe3o"[..], "WINDOWS-1252", &["1252 reads \"S", "1254 reads"][..]),
            (b"\xa3\xf3d\x9f;Krak\xf3w", "WINDOWS-1250", &["1250 reads \"Kraków\""]),
            (b"\xcc\xee\xf1\xea\xe2\xe0", "WINDOWS-1251", &["1251 reads \"Москва\"", "1252 reads"]),
            (b"Z\x81rich", "CP850", &["CP850 reads \"Zürich\""]),
            (b"\xc1\xe8\xde\xed\xe1", "WINDOWS-1253", &["1253 reads \"Αθήνα\""]),
            // "한국어", "日本の".
            (b"\xc7\xd1\xb1\xb9\xbe\xee", "GB18030", &["EUC-KR is for Korean"]),
            (b"\x93\xfa\x96{\x82\xcc", "CP932", &[]),
            // "été" of DOS.
            (b"\x82t\x82", "WINDOWS-1252", &["CP850 reads \"été\""]),
            (b"a\xdb\xdb\xb0a", "ENCODING", &[]),
        ] {
            let hint = hint(text);
            assert!(hint.contains(&format!("iconv -f {first} -t UTF-8")), "{hint}");
            assert!(others.iter().all(|other| hint.contains(other)), "{hint}");
        }
        assert!(
            hint(&["Zürich, Łódź,".as_bytes(), b"\xfc"].concat())
                .contains("the rest of it is UTF-8")
        );
        assert!(!hint(b"\xa3\xf3d\x9f").contains("1252"));
    }
}
