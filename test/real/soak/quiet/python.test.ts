import '../../../tools/all-variants.ts'
import '../../long/quiet/python.test.ts'
