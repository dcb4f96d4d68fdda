// Yams and GRDB import Foundation, which links ICU and its 34 MB of locale data. The programs use
// only ICU's regular expressions, whose tables are part of its code. This empty data package takes
// the place of the real one, as in "Customizing ICU's Data Library" in the ICU User Guide.
// Formatters, Locale, named time zones and `URLComponents.host` therefore do not work in them.
#include <stdint.h>

struct DataPackage {
  uint16_t headerBytes;
  uint8_t magic[2];
  // These fields are ICU's UDataInfo.
  uint16_t infoBytes, reservedWord;
  uint8_t isBigEndian, charsetFamily, characterBytes, reservedByte;
  uint8_t format[4], formatVersion[4], dataVersion[4];
  uint8_t padding[8];
  uint32_t entryCount;
};

// The name includes ICU's major version. A toolchain with another version links its real data,
// which makes the programs larger, and the deployment tests report that.
__attribute__((aligned(16), visibility("hidden"))) const struct DataPackage icudt76_dat = {
    .headerBytes = 32,
    .magic = {0xda, 0x27},
    .infoBytes = 20,
    .isBigEndian = __BYTE_ORDER__ == __ORDER_BIG_ENDIAN__,
    .characterBytes = 2,
    .format = {'C', 'm', 'n', 'D'},
    .formatVersion = {1},
};
