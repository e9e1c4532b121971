//! CRC-32C, with a fast path for the size of a batch with few records.
//!
//! The processor can start one CRC instruction in each cycle, but each takes three. So it needs
//! three independent streams for its full speed. The `crc32c` crate uses them only from 768 bytes.

/// Returns the same as [`crc32c::crc32c`].
#[inline]
pub(crate) fn crc32c(bytes: &[u8]) -> u32 {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("sse4.2") && is_x86_feature_detected!("pclmulqdq") {
        // SAFETY: the processor has both features, which is all that the function requires.
        if let Some(crc) = unsafe { x86::short_crc(bytes) } {
            return crc;
        }
    }
    crc32c::crc32c(bytes)
}

#[cfg(target_arch = "x86_64")]
mod x86 {
    use std::arch::x86_64::{
        _mm_clmulepi64_si128, _mm_crc32_u8, _mm_crc32_u64, _mm_cvtsi64_si128, _mm_cvtsi128_si64,
    };

    /// Castagnoli's polynomial, with its bits reversed.
    const POLYNOMIAL: u64 = 0x82F6_3B78;

    /// With entry `n - 1`, [`shift`] advances a CRC over `n` words of zeros. The entry is
    /// x^(64n - 33) modulo the polynomial, because the two instructions there multiply by x^33.
    #[expect(clippy::indexing_slicing, reason = "the compiler evaluates it")]
    static FACTORS: [u64; 64] = {
        let (mut factors, mut power, mut bit) = ([0; 64], 1, 0);
        while bit < factors.len() * 64 {
            if bit % 64 == 0 {
                factors[bit / 64] = power;
            }
            power = (power >> 1) ^ (POLYNOMIAL * (power & 1));
            bit += 1;
        }
        factors
    };

    #[inline]
    #[target_feature(enable = "sse4.2,pclmulqdq")]
    fn shift(crc: u64, factor: u64) -> u64 {
        let crc = _mm_cvtsi64_si128(crc.cast_signed());
        let factor = _mm_cvtsi64_si128(factor.cast_signed());
        let product = _mm_cvtsi128_si64(_mm_clmulepi64_si128::<0>(crc, factor));
        _mm_crc32_u64(0, product.cast_unsigned())
    }

    /// `None` if the input is too short for three streams, or too long for [`FACTORS`].
    #[target_feature(enable = "sse4.2,pclmulqdq")]
    pub(super) fn short_crc(bytes: &[u8]) -> Option<u32> {
        let append = |crc: u64, word: &[u8; 8]| _mm_crc32_u64(crc, u64::from_le_bytes(*word));
        let (words, last_bytes) = bytes.as_chunks::<8>();
        let len = words.len() / 3;
        let over_one_stream = *FACTORS.get(len.checked_sub(1)?)?;
        let over_two_streams = *FACTORS.get(2 * len - 1)?;
        let (first, rest) = words.split_at(len);
        let (second, rest) = rest.split_at(len);
        let (third, last_words) = rest.split_at(len);

        let mut crcs = (u64::from(u32::MAX), 0, 0);
        for ((a, b), c) in first.iter().zip(second).zip(third) {
            crcs = (append(crcs.0, a), append(crcs.1, b), append(crcs.2, c));
        }
        let mut crc = shift(crcs.0, over_two_streams) ^ shift(crcs.1, over_one_stream) ^ crcs.2;
        for word in last_words {
            crc = append(crc, word);
        }
        let mut crc = u32::try_from(crc).ok()?;
        for &byte in last_bytes {
            crc = _mm_crc32_u8(crc, byte);
        }
        Some(!crc)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_length_and_alignment_has_the_checksum_of_the_crate() {
        let mut bytes = [0; 1024];
        fastrand::Rng::with_seed(crate::long::seed()).fill(&mut bytes);
        for start in 0..8 {
            let (_, rest) = bytes.split_at(start);
            for len in 0..=rest.len() {
                let (input, _) = rest.split_at(len);
                assert_eq!(super::crc32c(input), crc32c::crc32c(input), "{start}+{len}");
            }
        }
    }
}
