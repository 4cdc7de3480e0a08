import '../../../tools/all-variants.ts'
import '../../long/cluster/recovery/way-back-of-release.test.ts'
